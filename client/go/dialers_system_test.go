//go:build system

package breakerd_test

// The real dialers of package net, with their hooks and errors.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

func TestBalanceChoosesWithStandardDialers(t *testing.T) {
	p := newPods(t, "http")
	p.resolveTo(podA, podB)
	standard := http.DefaultTransport.(*http.Transport)
	proxy := standard.Proxy
	defer func() { standard.Proxy = proxy }()
	standard.Proxy = nil
	bare := &http.Transport{}
	for _, base := range []http.RoundTripper{nil, standard, standard.Clone(), bare} {
		_, client, _ := weighted(t, p.weight(podA, 0)+equalWeights)
		breakerd.ExpectSlowConnections(client, testkit.Must(url.Parse(p.url)))
		expectText(t, podOf(p.get(p.web(client, base), "/")), podB)
	}
	if bare.DialContext != nil || bare.DialTLSContext != nil || bare.ForceAttemptHTTP2 {
		t.Error("the base has changed")
	}
}

func TestBalanceKeepsOwnDialerAndLogsOnce(t *testing.T) {
	p := newPods(t, "h2")
	file := testkit.Must(os.Create(filepath.Join(t.TempDir(), "log")))
	client := breakerd.New(breakerd.Options{Socket: file.Name() + ".sock", Logger: slog.New(slog.NewTextHandler(file, nil))})
	defer client.Close()
	base := p.base()
	web := p.web(client, base)
	p.get(web, "/")
	forbidden := errors.New("forbidden")
	forbid := func(string, string, syscall.RawConn) error { return forbidden }
	base.DialContext = (&net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second, Control: forbid}).DialContext
	if _, err := web.Get(p.url); !errors.Is(err, forbidden) {
		t.Errorf("got %v", err)
	}
	base.DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		expectText(t, address, "api.test:"+p.port)
		return net.Dial(network, address)
	}
	expectOther(t, p.get(web, "/fail"), p.get(web, "/"))
	if logged := string(testkit.Must(os.ReadFile(file.Name()))); strings.Count(logged, "own dialer") != 1 {
		t.Error(logged)
	}
}

// observe returns what the program, its hooks and the server see of a request.
func observe(transport http.RoundTripper, request *http.Request) string {
	var mutex sync.Mutex
	var seen string
	note := func(values ...any) string {
		mutex.Lock()
		defer mutex.Unlock()
		seen += fmt.Sprintln(values...)
		return seen
	}
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		GetConn:           func(address string) { note("get", address) },
		DNSStart:          func(lookup httptrace.DNSStartInfo) { note(lookup) },
		DNSDone:           func(lookup httptrace.DNSDoneInfo) { note(lookup.Addrs) },
		ConnectStart:      func(_, address string) { note("connect", address) },
		TLSHandshakeStart: func() { note("handshake") },
		TLSHandshakeDone:  func(state tls.ConnectionState, err error) { note(state.NegotiatedProtocol, err) },
		GotConn:           func(got httptrace.GotConnInfo) { note(fmt.Sprintf("%T", got.Conn)) },
	})
	response, err := (&http.Client{Transport: transport, Jar: testkit.Must(cookiejar.New(nil))}).Do(request.Clone(ctx))
	if err == nil {
		note(response.Request.URL, response.Request.Context() == ctx, response.TLS != nil)
	}
	return note(bodyOf(response, err))
}

func TestBalanceChangesNothingElse(t *testing.T) {
	for _, protocol := range protocols {
		p := newPods(t, protocol)
		for name, change := range map[string]func(*http.Transport, *http.Request){
			"redirect":    func(*http.Transport, *http.Request) {},
			"host":        func(_ *http.Transport, r *http.Request) { r.Host = "other" },
			"certificate": func(_ *http.Transport, r *http.Request) { r.URL.Host = "other.test:" + p.port },
			"refused":     func(*http.Transport, *http.Request) { p.resolveTo(podRefusing) },
			"unknown":     func(*http.Transport, *http.Request) { p.resolveTo() },
			"websocket": func(_ *http.Transport, r *http.Request) {
				r.Header = http.Header{"Connection": {"keep-alive, Upgrade"}, "Upgrade": {"websocket"}}
			},
			"HTTP/2 off": func(b *http.Transport, _ *http.Request) {
				b.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
			},
			"HTTP/2 by default": func(b *http.Transport, _ *http.Request) {
				*b = http.Transport{}
				b.CloseIdleConnections() // Settles the protocols.
				b.TLSClientConfig.RootCAs, b.TLSClientConfig.Certificates = mutualTLS.RootCAs, mutualTLS.Certificates
			},
			"frozen": func(b *http.Transport, r *http.Request) {
				p.resolveTo(podFrozen)
				b.TLSHandshakeTimeout, r.URL.Scheme = 50*time.Millisecond, "https"
			},
		} {
			seen := map[bool]string{}
			for _, balances := range []bool{false, true} {
				p.resolveTo(podA)
				base, request := p.base(), testkit.Must(http.NewRequest("GET", p.url+"/login", nil))
				change(base, request)
				seen[balances] = protocol + " " + name + observe(&breakerd.Transport{Client: breakerd.NewFake().Client, Base: base, Balance: balances}, request)
			}
			expectText(t, seen[true], seen[false])
		}
	}
}

func TestRejectionIsAlsoARefusedConnection(t *testing.T) {
	// Unlike a port that was closed, this one cannot go to another process.
	address := net.JoinHostPort(podRefusing, newPods(t, "http").port)
	fake := breakerd.NewFake()
	fake.OpenBreaker(address)
	guarded := &http.Client{Transport: &breakerd.Transport{Client: fake.Client}}
	for _, web := range []*http.Client{{}, guarded} {
		_, err := web.Get("http://" + address)
		var dial *net.OpError
		if !errors.As(err, &dial) || dial.Op != "dial" || !errors.Is(err, syscall.ECONNREFUSED) || err.(net.Error).Timeout() {
			t.Error(err)
		}
	}

	_, err := guarded.Transport.RoundTrip(httptest.NewRequest(http.MethodGet, "http://"+address, nil))
	if rejection, ok := err.(*breakerd.RejectedError); !ok || rejection.Code != "test" {
		t.Error(err)
	}
	wrapped, outer := fmt.Errorf("giving up: %w", err), fake.Service("outer")
	fellBack, _ := breakerd.DoWithFallback(context.Background(), outer,
		func(context.Context) (bool, error) { return false, wrapped }, func(error) (bool, error) { return true, nil })
	if !fellBack || results(fake, "outer") != "" || (breakerd.Retries{Service: outer}).Allows(context.Background(), wrapped) {
		t.Error(fellBack, results(fake, "outer"))
	}
}
