package breakerd

// The state behind [Transport.Balance], which the transports of one client share.

import (
	"container/list"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	idleOriginsMax = 1024 // Ten times the idle connections of the default transport.
	sendersMax     = 1024 // Bounds a program that creates a base for each request.
)

// balancer has a sender for each base, and an origin for each name in use.
type balancer struct {
	mutex   sync.Mutex
	senders map[senderKey]*sender
	origins map[originKey]*origin
	idle    list.List // The origins without calls, the oldest first.
	logged  sync.Map
}

type originKey struct{ scheme, host string }

func (b *balancer) balancing() *balancer { return b }

func (b *balancer) senderOf(t *Transport) *sender {
	key := senderKeyOf(t)
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if s := b.senders[key]; s != nil {
		return s
	}
	if b.senders == nil {
		b.senders = map[senderKey]*sender{}
	}
	makeRoom(b.senders, sendersMax)
	b.senders[key] = newSender(t.base())
	return b.senders[key]
}

// makeRoom drops senders until one more fits.
func makeRoom[K comparable](senders map[K]*sender, limit int) {
	for key, s := range senders {
		if len(senders) < limit {
			break
		}
		delete(senders, key)
		go s.closeIdleConnections()
	}
}

// begin returns nil for a request that is not HTTP.
func (b *balancer) begin(t *Transport, request *http.Request, permit *permitState) *balancedCall {
	if !isHTTP(request.URL) {
		return nil
	}
	return &balancedCall{balancer: b, sender: b.senderOf(t), origin: b.enter(request.URL), request: request, permit: permit}
}

func isHTTP(address *url.URL) bool {
	return address.Scheme == "http" || address.Scheme == "https"
}

// enter returns the origin of a URL, which is kept until the call leaves it.
func (b *balancer) enter(address *url.URL) *origin {
	key := originKey{address.Scheme, authorityOf(address)}
	b.mutex.Lock()
	defer b.mutex.Unlock()
	o := b.origins[key]
	if o == nil {
		if b.origins == nil {
			b.origins = map[originKey]*origin{}
		}
		o = &origin{key: key, pools: map[*sender]*originPool{}}
		b.origins[key] = o
	} else if o.calls == 0 {
		b.idle.Remove(o.idleEntry)
	}
	o.calls++
	return o
}

func (b *balancer) leave(o *origin, at time.Duration) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if o.calls--; o.calls == 0 {
		o.idleEntry, o.idleSince = b.idle.PushBack(o), at
	}
	for b.idle.Len() > 0 {
		oldest := b.idle.Front().Value.(*origin)
		if b.idle.Len() <= idleOriginsMax && at-oldest.idleSince < connectionAgeMax {
			return
		}
		b.idle.Remove(oldest.idleEntry)
		delete(b.origins, oldest.key)
	}
}

// authorityOf returns the host and port, by which net/http pools connections.
func authorityOf(address *url.URL) string {
	switch {
	case address.Port() != "":
		return address.Host
	case address.Scheme == "https":
		return net.JoinHostPort(address.Hostname(), "443")
	default:
		return net.JoinHostPort(address.Hostname(), "80")
	}
}
