package breakerd_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func (r *repeating) web(base http.RoundTripper) *http.Client {
	name := func(*http.Request) string { return "api" }
	return &http.Client{Transport: &breakerd.Transport{Client: r.client, Base: base, Name: name, Repeatable: true}, Timeout: time.Minute}
}

// play gives each of the next requests a handler, and returns the pods and connections of all requests.
func (p *pods) play(handlers ...http.HandlerFunc) <-chan string {
	var requests atomic.Int64
	arrivals := make(chan string, 100)
	script := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		index := int(requests.Add(1)) - 1
		arrivals <- r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP.String() + " " + r.RemoteAddr
		if index < len(handlers) {
			handlers[index](w, r)
		}
	})
	p.script.Store(&script)
	return arrivals
}

func withStatus(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

func TestRepeatedRequestTakesAnotherAddress(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		p.resolveTo(podA, podB)
		r := newRepeating(t)
		web := r.web(p.base())
		for range 6 {
			arrivals := p.play(withStatus(500))
			expectOther(t, podOf(p.get(web, "/")), podOf(<-arrivals))
		}
		if opened := p.opened.Load(); opened > 8 {
			t.Error("second attempts do not reuse their connections:", opened)
		}
		arrivals := p.play(withStatus(500), withStatus(404))
		expectText(t, p.get(web, "/"), <-arrivals)
		r.expect(strings.Repeat("failure ", 7)+"ignored"+strings.Repeat(" success", 6), strings.Repeat("failed 1, ", 6)+"failed 0")
		testkit.WaitFor(t, "all connections to close", func() bool { web.CloseIdleConnections(); return p.closed.Load() == p.opened.Load() })
	})
}

func TestRepeatedRequestTakesNoFailingAddress(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "http")
		p.resolveTo(podA, podB)
		r := newRepeating(t, func(policy *testkit.Policy) {
			policy.Weights = "weight api " + podB + ":" + p.port + " 1 1 0\n" + equalWeights
		})
		p.get(r.web(p.base()), "/fail")
		r.expect("failure", "")
	})
}

func TestRepeatedRequestLeavesFrozenConnection(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		for _, hosts := range [][]string{{podA}, {podA, podB}} {
			p.resolveTo(hosts...)
			r, arrived, cancelled := newRepeating(t), make(chan struct{}), make(chan struct{})
			web := r.web(p.base())
			frozen := p.get(web, "/")
			r.warm()
			freeze := func(_ http.ResponseWriter, request *http.Request) {
				if strings.HasSuffix(frozen, request.RemoteAddr) {
					close(arrived)
					<-request.Context().Done()
					close(cancelled)
				}
				<-arrived
			}
			p.play(freeze, freeze)
			expectOther(t, p.get(web, "/"), frozen)
			<-cancelled
			r.expect("cancelled success success", "late 1")
			if p.isReported(r.agent, podOf(frozen), "cancelled") != (len(hosts) > 1) {
				t.Error(r.lines("chosen"))
			}
			// A POST, because the dial of a second attempt could outlast the test's resolver.
			expectOther(t, testkit.Must(bodyOf(web.Post(p.url, "", nil))), frozen)
		}
	})
}

func TestRepeatedRequestsAreSafeOrMarked(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, plain := newPods(t, "http"), context.Background()
		marked, unmarked := breakerd.WithRepeatable(plain, true), breakerd.WithRepeatable(plain, false)
		build := func(ctx context.Context, method string, body io.Reader) *http.Request {
			return testkit.Must(http.NewRequestWithContext(ctx, method, p.url+"/fail", body))
		}
		order := func() io.Reader { return strings.NewReader("order") }
		upgrade, spent := build(marked, "GET", nil), build(marked, "PUT", order())
		upgrade.Header.Set("Upgrade", "websocket")
		spent.GetBody = func() (io.ReadCloser, error) { return nil, io.ErrClosedPipe }
		for request, want := range map[*http.Request]int{
			build(plain, "HEAD", nil): 2, build(plain, "OPTIONS", nil): 2, build(marked, "POST", order()): 2,
			build(plain, "DELETE", nil): 1, build(plain, "GET", order()): 1, build(unmarked, "GET", nil): 1,
			build(marked, "POST", io.MultiReader(order())): 1, upgrade: 1, spent: 1,
		} {
			arrivals := p.play()
			response := testkit.Must(newRepeating(t).web(p.base()).Transport.RoundTrip(request))
			if _ = response.Body.Close(); len(arrivals) != want || response.Request != request {
				t.Error(request.Method, request.Context(), len(arrivals))
			}
		}
		expectText(t, fmt.Sprint(p.posts.Load()), "5")
	})
}

func TestRepeatedRequestObeysAnswersAndPool(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, r := newPods(t, "http"), newRepeating(t)
		web, limited := r.web(p.base()), p.base()
		p.play(withStatus(404), withStatus(429), func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Retry-After", "0") })
		for range 3 {
			p.get(web, "/fail")
		}
		r.warm()
		slow := func(http.ResponseWriter, *http.Request) { time.Sleep(50 * time.Millisecond) }
		p.play(slow, slow)
		limited.MaxConnsPerHost = 1
		p.get(r.web(limited), "/")
		stream := testkit.Must(http.NewRequest("GET", p.url, nil))
		stream.Header.Set("Accept", "text/event-stream")
		testkit.Must(bodyOf(web.Do(stream)))
		expectText(t, r.lines("repeated"), "")
	})
}

func TestRepeatedRequestFollowsErrorAndRedirect(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "http")
		for _, base := range []http.RoundTripper{p.base(), wrapped{p.base()}} {
			r := newRepeating(t)
			p.play(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
			p.get(r.web(base), "/")
			p.play(func(http.ResponseWriter, *http.Request) {}, withStatus(500))
			p.get(r.web(base), "/login")
			expectText(t, r.lines("repeated"), "failed 1, failed 1")
		}
	})
}

func TestRepeatedRequestKeepsCallersContext(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, r := newPods(t, "h2"), newRepeating(t)
		ctx, cancel := context.WithCancel(context.Background())
		p.play(withStatus(500))
		response, err := r.web(p.base()).Do(testkit.Must(http.NewRequestWithContext(ctx, "GET", p.url+"/stall", nil)))
		cancel()
		_, err = bodyOf(response, err)
		expectText(t, fmt.Sprint(response.StatusCode, err), "200 context canceled")
	})
}

func TestRepeatedChoiceDoesNotMultiplyRequests(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, r := newPods(t, "http"), newRepeating(t)
		web, arrivals := r.web(p.base()), p.play()
		get := func(ctx context.Context) (*http.Response, error) {
			return web.Do(testkit.Must(http.NewRequestWithContext(ctx, "GET", p.url+"/fail", nil)))
		}
		expectText(t, testkit.Must(bodyOf(either(context.Background(), r.api, get, get))), <-arrivals)
		r.expect("failure failure", "failed 0")
	})
}
