package breakerd_test

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func expectOther(t *testing.T, got, old string) {
	t.Helper()
	if got == old {
		t.Errorf("still got %q", got)
	}
}

func TestBalanceRetiresAfterErrorAndWithAge(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		client, address := breakerd.NewFake().Client, testkit.Must(url.Parse(p.url))
		web := p.web(client, p.base())
		first := p.get(web, "/")
		expectText(t, p.get(web, "/fail"), first)
		testkit.WaitFor(t, "the connection to close", func() bool { return p.closed.Load() == 1 })
		second := p.get(web, "/")
		breakerd.AgeConnections(client, 20*time.Second, address)
		expectText(t, p.get(web, "/"), second)
		breakerd.AgeConnections(client, 50*time.Second, address)
		expectOther(t, p.get(web, "/"), second)
		testkit.WaitFor(t, "all to close", func() bool { web.CloseIdleConnections(); return p.closed.Load() == p.opened.Load() })
	})
}

func TestBalanceDrainsBusyConnection(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web := p.web(breakerd.NewFake().Client, p.base())
		open := testkit.Must(web.Get(p.url + "/stall"))
		first := p.get(web, "/fail")
		expectOther(t, p.get(web, "/"), first)
		close(p.resume)
		expectText(t, testkit.Must(bodyOf(open, nil)), first)
		testkit.WaitFor(t, "the connection to close", func() bool { return p.closed.Load() == 1 })
	})
}

func TestBalanceRetiresAfterTimeoutButNotCancellation(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		agent, client := testkit.Connect(t, testkit.Policy{})
		web := p.web(client, p.base())
		first := p.get(web, "/")
		ctx, cancel := context.WithCancel(context.Background())
		open := testkit.Must(web.Do(testkit.Must(http.NewRequestWithContext(ctx, "GET", p.url+"/stall", nil))))
		cancel()
		_, _ = bodyOf(open, nil)
		expectText(t, p.get(web, "/"), first)
		for _, path := range []string{"/hang", "/stall"} {
			for _, timeouts := range [][2]time.Duration{{100 * time.Millisecond, 0}, {0, 100 * time.Millisecond}} {
				testkit.WaitFor(t, "a timeout to retire the connection", func() bool {
					before := p.get(web, "/")
					agent.Set(testkit.Policy{Timeout: timeouts[0]})
					client.Flush()
					_, _ = bodyOf((&http.Client{Transport: web.Transport, Timeout: timeouts[1]}).Get(p.url + path))
					agent.Set(testkit.Policy{})
					client.Flush()
					return p.get(web, "/") != before
				})
			}
		}
	})
}

func TestBalanceSparesOtherUsersOfWrappedBase(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		base := p.base()
		web := p.web(breakerd.NewFake().Client, wrapped{base})
		open := testkit.Must((&http.Client{Transport: base}).Get(p.url + "/stall"))
		first := p.get(web, "/fail")
		if p.protocol == "h2" {
			p.get(web, "/")
		}
		expectOther(t, p.get(web, "/"), first)
		close(p.resume)
		testkit.Must(bodyOf(open, nil))
	})
}

func concurrently(callers, calls int, call func(n int)) {
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			for n := range calls {
				call(caller*calls + n)
			}
		})
	}
	group.Wait()
}

func TestRetiringNeitherFailsNorRepeatsCalls(t *testing.T) {
	forProtocols(t, func(t *testing.T, p *pods) {
		limited, address := p.base(), testkit.Must(url.Parse(p.url))
		limited.MaxConnsPerHost = 2
		for index, base := range []http.RoundTripper{p.base(), limited, wrapped{p.base()}} {
			client := breakerd.NewFake().Client
			web := p.web(client, base)
			concurrently(8, 40, func(n int) {
				if n%13 == 0 {
					breakerd.AgeConnections(client, time.Hour, address)
				}
				var body io.Reader = strings.NewReader("order")
				if n%2 == 0 {
					reader, writer := io.Pipe()
					go func() { _, _ = io.WriteString(writer, "order"); _ = writer.Close() }()
					body = reader
				}
				if _, err := bodyOf(web.Post(p.url+[]string{"/", "/fail", "/empty"}[n%3], "", body)); err != nil {
					t.Errorf("base %d: %v", index, err)
				}
			})
			if got := p.posts.Swap(0); got != 320 {
				t.Errorf("base %d sent %d requests", index, got)
			}
		}
	})
}

func TestFailingServiceGetsFewHandshakes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web, began := p.web(breakerd.NewFake().Client, p.base()), time.Now()
		p.get(web, "/")
		concurrently(30, 30, func(n int) {
			// A call that is on its way to a connection at the instant of its closing would dial too.
			time.Sleep(time.Duration(n + 1))
			p.get(web, "/fail")
		})
		if got := p.opened.Load(); float64(got) > 4*(10+3*time.Since(began).Seconds()) {
			t.Errorf("opened %d connections", got)
		}
	})
}
