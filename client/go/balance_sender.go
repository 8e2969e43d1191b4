package breakerd

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"example.com/breakerd/internal/balance"
)

// clonesMax bounds the retired HTTP/2 connections to one name that can drain at once: an hour of endless streams.
const clonesMax = 64

// sender sends the requests of one base. If it can, it uses clones, whose connections carry no calls that it cannot see.
// net/http cannot take a busy HTTP/2 connection out of a pool, so a name moves to another clone while one drains.
type sender struct {
	base     *http.Transport // Nil if it cannot be cloned.
	proxied  *http.Transport
	dial     balance.DialFunc // Nil unless addresses are chosen.
	obstacle string           // Why they are not.

	mutex  sync.Mutex
	clones []*http.Transport
	spares map[string]*sender // Those of second attempts, by their address.
}

type senderKey struct {
	base    http.RoundTripper
	dialers [4]unsafe.Pointer // A dialer that the program sets later must not be bypassed either.
}

type proxyKey struct{}

func senderKeyOf(t *Transport) senderKey {
	if b, ok := t.base().(*http.Transport); ok {
		return senderKey{b, balance.DialersOf(b)}
	}
	if reflect.TypeOf(t.base()).Kind() != reflect.Pointer {
		return senderKey{base: t} // The base may not be comparable.
	}
	return senderKey{base: t.base()}
}

func newSender(base http.RoundTripper) *sender {
	s := &sender{}
	transport, ok := base.(*http.Transport)
	if !ok {
		s.obstacle = "Base is not an *http.Transport"
		return s
	}
	// Such a clone would still share the original's HTTP/2 connections.
	if len(transport.Clone().TLSNextProto) > 0 {
		s.obstacle = "Base has its own TLSNextProto"
		return s
	}
	if hasOwnProtocol(transport) {
		s.obstacle = "Base has a protocol from RegisterProtocol or http2.ConfigureTransports"
		return s
	}
	if s.dial = balance.StandardDialer(transport); s.dial == nil {
		s.obstacle = "Base has its own dialer"
	}
	s.base, s.proxied = transport, cloneTransport(transport)
	s.proxied.Proxy = func(request *http.Request) (*url.URL, error) {
		return request.Context().Value(proxyKey{}).(func() (*url.URL, error))()
	}
	return s
}

// cloneTransport keeps HTTP/2 on or off. net/http would infer that anew from the clone's dialer and TLS settings.
func cloneTransport(base *http.Transport) *http.Transport {
	clone := base.Clone()
	clone.ForceAttemptHTTP2 = base.TLSNextProto["h2"] != nil
	return clone
}

// hasOwnProtocol returns whether a clone would lose a registration that affects HTTP requests. That is also how
// golang.org/x/net/http2 passes its settings.
func hasOwnProtocol(base *http.Transport) bool {
	clone := cloneTransport(base)
	clone.CloseIdleConnections() // This makes net/http register its own protocols.
	return slices.ContainsFunc([]string{"http", "https", "http/2", "http/3"}, func(scheme string) bool {
		own := registeredType(base, scheme)
		return own != nil && own != registeredType(clone, scheme)
	})
}

// registeredType reads a private field, because net/http does not list the registrations. It is nil if there is none.
func registeredType(t *http.Transport, scheme string) reflect.Type {
	value := reflect.ValueOf(t).Elem().FieldByName("altProto")
	if value.Kind() == reflect.Struct {
		value = value.FieldByName("v")
	}
	if value.Kind() != reflect.Interface || value.IsNil() || value.Elem().Type() != reflect.TypeFor[map[string]http.RoundTripper]() {
		return nil
	}
	if found := value.Elem().MapIndex(reflect.ValueOf(scheme)); found.IsValid() && !found.IsNil() {
		return found.Elem().Type()
	}
	return nil
}

func (s *sender) ownsConnections() bool {
	return s.base != nil
}

// throughProxy returns the request for the proxied clone, or nil. It asks only once, because the answers may rotate.
func (s *sender) throughProxy(request *http.Request) *http.Request {
	if s.base == nil || s.base.Proxy == nil {
		return nil
	}
	proxy, err := s.base.Proxy(request)
	if proxy == nil && err == nil {
		return nil
	}
	return request.WithContext(context.WithValue(request.Context(), proxyKey{}, func() (*url.URL, error) { return proxy, err }))
}

func (s *sender) clone(index int) *http.Transport {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for len(s.clones) <= index {
		clone := cloneTransport(s.base)
		clone.Proxy = nil
		if s.dial != nil {
			clone.DialContext = addressDialer{dial: s.dial}.connect
			clone.DialTLSContext = addressDialer{dial: s.dial, secured: clone}.connect
		}
		s.clones = append(s.clones, clone)
	}
	return s.clones[index]
}

func (s *sender) closeIdleConnections() {
	if !s.ownsConnections() {
		return
	}
	s.mutex.Lock()
	clones := append(slices.Clone(s.clones), s.proxied)
	spares := maps.Clone(s.spares)
	s.mutex.Unlock()
	for _, spare := range spares {
		spare.closeIdleConnections()
	}
	for _, clone := range clones {
		clone.CloseIdleConnections()
	}
}
