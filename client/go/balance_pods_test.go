package breakerd_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

const podA, podB, podFrozen, podRefusing = "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"

// pods are the servers behind all names, on one port. The protocol is "http", "https" or "h2".
type pods struct {
	t                   *testing.T
	protocol, port, url string
	answer              atomic.Value
	opened, closed      atomic.Int64
	posts               atomic.Int64
	resume              chan struct{}
	script              atomic.Pointer[http.HandlerFunc] // Precedes each answer.
}

var protocols = []string{"http", "https", "h2"}

// forProtocols runs a test in virtual time, once for each protocol.
func forProtocols(t *testing.T, test func(*testing.T, *pods)) {
	for _, protocol := range protocols {
		t.Run(protocol, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) { test(t, newPods(t, protocol)) })
		})
	}
}

func newPods(t *testing.T, protocol string) *pods {
	p := &pods{t: t, protocol: protocol, resume: make(chan struct{})}
	listeners := p.listen(podA, podB, podFrozen)
	p.url = "https://api.test:" + p.port
	if protocol == "http" {
		p.url = "http://api.test:" + p.port
	}
	for _, listener := range listeners[:2] {
		serveOn(t, listener, &http.Server{Handler: p, ConnState: p.count}, protocol != "http")
	}
	p.resolveTo(podA)
	latestPods.Store(p)
	return p
}

var latestPods atomic.Pointer[pods]

// The resolver is set only once, because a dial may outlast its test.
func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		p := latestPods.Load()
		if p == nil {
			return nil, net.ErrClosed
		}
		near, far := net.Pipe()
		go p.answerQuery(far)
		return near, nil
	}}
	// The first lookup creates the resolver's global channels, which must not belong to a bubble.
	_, _ = net.LookupHost("api.test")
}

func (p *pods) listen(hosts ...string) (listeners []net.Listener) {
	p.port = "0"
	for index, host := range hosts {
		listener, err := testkit.Listen("tcp", net.JoinHostPort(host, p.port))
		if err != nil && index > 0 {
			return p.listen(hosts...) // The port is taken there.
		}
		_, p.port, _ = net.SplitHostPort(testkit.Must(listener, err).Addr().String())
		p.t.Cleanup(func() { _ = listener.Close() })
		listeners = append(listeners, listener)
	}
	return listeners
}

func (p *pods) resolveTo(hosts ...string) { p.answer.Store(hosts) }

func (p *pods) answerQuery(socket net.Conn) {
	defer func() { _ = socket.Close() }()
	query := make([]byte, 512)
	_, _ = socket.Read(query)
	end := 14
	for query[end] != 0 {
		end++
	}
	reply, kind := query[:end+5], query[end+2]
	copy(reply[4:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0})
	for _, host := range p.answer.Load().([]string) {
		if ip := netip.MustParseAddr(host); ip.Is4() == (kind == 1) {
			reply = append(append(reply, 0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8)), ip.AsSlice()...)
			reply[9]++
		}
	}
	binary.BigEndian.PutUint16(reply, uint16(len(reply)-2))
	_, _ = socket.Write(reply)
}

func (p *pods) count(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		p.opened.Add(1)
	case http.StateClosed:
		p.closed.Add(1)
	}
}

func (p *pods) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	pod := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP.String()
	if body, _ := io.ReadAll(r.Body); string(body) == "order" {
		p.posts.Add(1)
	}
	time.Sleep(virtual.Latency)
	if script := p.script.Load(); script != nil {
		(*script)(w, r)
	}
	switch r.URL.Path {
	case "/fail":
		w.WriteHeader(500)
	case "/empty":
		w.WriteHeader(500)
		return
	case "/stall":
		w.(http.Flusher).Flush()
		fallthrough
	case "/hang":
		select {
		case <-p.resume:
		case <-r.Context().Done():
		}
	case "/login":
		http.SetCookie(w, &http.Cookie{Name: "user", Value: "ada"})
		http.Redirect(w, r, "/echo", http.StatusFound)
		return
	case "/echo":
		if _, _ = fmt.Fprintln(w, r.Proto, r.Host, r.RequestURI, r.Header); r.TLS != nil {
			_, _ = fmt.Fprintln(w, r.TLS.ServerName, len(r.TLS.PeerCertificates))
		}
		return
	}
	_, _ = fmt.Fprint(w, pod, " ", r.RemoteAddr)
}

func (p *pods) base() *http.Transport {
	base := inMemory()
	if base.ForceAttemptHTTP2 = p.protocol == "h2"; !virtual.IsRunning() {
		base.DialContext = nil
	}
	return base
}

func (p *pods) web(client *breakerd.Client, base http.RoundTripper) *http.Client {
	name := func(*http.Request) string { return "api" }
	return &http.Client{Transport: &breakerd.Transport{Client: client, Base: base, Name: name, Balance: true}, Timeout: time.Minute}
}

// get returns the body, which usually names the pod and the connection.
func (p *pods) get(web *http.Client, path string) string {
	p.t.Helper()
	text, err := bodyOf(web.Get(p.url + path))
	if err != nil {
		p.t.Error(err)
	}
	return text
}

func bodyOf(response *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// wrapped hides a transport, as tracing libraries do.
type wrapped struct{ base http.RoundTripper }

func (w wrapped) RoundTrip(r *http.Request) (*http.Response, error) {
	return w.base.RoundTrip(r.Clone(r.Context()))
}
