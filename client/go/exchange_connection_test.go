package breakerd_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// The suite in tests/adapters checks what the agent counts. These tests cover the guards around a request, and its edges.

const overASecond = 1100 * time.Millisecond

func abort(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// guarded has no Balance, and a pool of this size unless it is zero.
func (p *pods) guarded(client *breakerd.Client, size int) *http.Client {
	base := p.base()
	base.MaxConnsPerHost = size
	web := p.web(client, base)
	web.Transport.(*breakerd.Transport).Balance = false
	return web
}

// post is never repeated by net/http.
func (p *pods) post(ctx context.Context, web *http.Client, path string) (string, error) {
	return bodyOf(web.Do(testkit.Must(http.NewRequestWithContext(ctx, http.MethodPost, p.url+path, strings.NewReader("order")))))
}

// fallsBack makes a request inside a guard of its service.
func (p *pods) fallsBack(ctx context.Context, client *breakerd.Client, web *http.Client, path string) (hasFallenBack bool) {
	_, _ = breakerd.DoWithFallback(ctx, client.Service("api"),
		func(ctx context.Context) (string, error) { return p.post(ctx, web, path) },
		func(error) (string, error) { hasFallenBack = true; return "", nil })
	return hasFallenBack
}

// occupy returns once the server has the request, which stays open until p.resume or the end of the test.
func (p *pods) occupy(web *http.Client, path string) {
	ctx, cancel := context.WithCancel(context.Background())
	p.t.Cleanup(cancel)
	arrivals := p.play()
	go func() { _, _ = p.post(ctx, web, path) }()
	<-arrivals
}

func asAnotherService(web *http.Client) *http.Client {
	other := *web.Transport.(*breakerd.Transport)
	other.Name = func(*http.Request) string { return "other" }
	return &http.Client{Transport: &other}
}

// whenQueued acts after the request has waited for its first connection for a while.
func whenQueued(ctx context.Context, wait time.Duration, act func()) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) { time.AfterFunc(wait, act) }})
}

func TestDeadIdleConnectionIsAFailureThatDoesNotCount(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, fake, ctx := newPods(t, "http"), breakerd.NewFake(), context.Background()
		local := breakerd.New(breakerd.Options{
			Socket: filepath.Join(t.TempDir(), "none"), Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
			LocalBreaker: &breakerd.LocalBreaker{Failures: 1},
		})
		defer local.Close()
		local.Flush()
		api, webs := fake.Service("api"), []*http.Client{p.guarded(local, 0)}
		for range 4 {
			webs = append(webs, p.guarded(fake.Client, 0))
		}
		webs[1].Transport.(*breakerd.Transport).Repeatable = true
		for _, web := range webs {
			p.get(web, "/")
		}
		time.Sleep(overASecond)

		p.play(abort)
		if !p.fallsBack(ctx, local, webs[0], "/") || p.fallsBack(ctx, local, webs[0], "/") {
			t.Error("the fallback has not run, or the local breaker has tripped")
		}
		p.play(abort)
		testkit.Must(p.post(breakerd.WithRepeatable(ctx, true), webs[1], "/"))
		p.play(abort, abort, abort, abort)
		if !p.fallsBack(ctx, fake.Client, webs[2], "/") {
			t.Error("no fallback")
		}
		_, _ = breakerd.Do(ctx, api, func(ctx context.Context) (any, error) {
			if _, err := p.post(ctx, webs[3], "/"); !(breakerd.Retries{Service: api}).Allows(ctx, err) {
				t.Error("no retry after", err)
			}
			return nil, nil
		})
		expectText(t, results(fake, "api"), strings.Repeat("success ", 5))

		// net/http repeats a GET, and the reset of the new connection counts.
		_, _ = bodyOf(webs[4].Get(p.url))
		expectText(t, results(fake, "api"), strings.Repeat("success ", 5)+"failure ")
	})
}

func TestAnswerOnAnIdleConnectionCounts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for protocol, answer := range map[string]http.HandlerFunc{
			"h2": abort,
			"http": func(w http.ResponseWriter, _ *http.Request) {
				socket, _, _ := w.(http.Hijacker).Hijack()
				_, _ = io.WriteString(socket, "HTTP/1.1 2")
				_ = socket.Close()
			},
		} {
			p, fake := newPods(t, protocol), breakerd.NewFake()
			web := p.guarded(fake.Client, 0)
			p.get(web, "/")
			time.Sleep(overASecond)
			p.play(answer)
			_, _ = p.post(context.Background(), web, "/")
			expectText(t, results(fake, "api"), "success failure ")
		}
	})
}

func TestEndInTheQueueCountsOnlyIfTheServiceIsSilent(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, row := range []struct {
			isOwn, cancels bool
			want           string
		}{{true, false, "pool_timeout"}, {false, false, ""}, {true, true, ""}} {
			p, fake := newPods(t, "http"), breakerd.NewFake()
			web := p.guarded(fake.Client, 1)
			if row.isOwn {
				p.occupy(web, "/hang")
			} else {
				p.occupy(asAnotherService(web), "/hang")
			}
			ctx, end := testkit.Deadline(context.Background())
			if row.cancels {
				ctx, end = context.WithCancel(ctx)
			}
			hasFallenBack, got := p.fallsBack(whenQueued(ctx, testkit.Stall, end), fake.Client, web, "/"), ""
			for _, outcome := range fake.Outcomes("api") {
				got += cmp.Or(outcome.Kind, string(outcome.Result))
			}
			if end(); got != row.want || hasFallenBack == row.cancels {
				t.Error(row, got, hasFallenBack)
			}
		}
	})
}

// net/http lets a dial outlast its request, and this one is in no trace.
func TestQueueBehindHangingDialsCounts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake, over := breakerd.NewFake(), make(chan struct{})
		defer close(over)
		base := &http.Transport{MaxConnsPerHost: 1, DialContext: func(context.Context, string, string) (net.Conn, error) {
			<-over
			return nil, io.EOF
		}}
		web := &http.Client{Transport: &breakerd.Transport{Client: fake.Client, Base: base}, Timeout: testkit.Stall}
		for range 3 {
			_, _ = bodyOf(web.Get("http://api.test/"))
		}
		expectText(t, results(fake, "api.test"), "timeout timeout timeout ")
	})
}

func TestQueueIsNoLatencyAndExcusesALateTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for path, want := range map[string]string{"/login": "success", "/hang": "abandoned"} {
			p := newPods(t, "http")
			agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
			web := p.guarded(client, 1)
			p.occupy(&http.Client{Transport: web.Transport.(*breakerd.Transport).Base}, "/hang")
			ctx, expire := testkit.Deadline(context.Background())
			if path == "/hang" {
				p.play(func(http.ResponseWriter, *http.Request) { time.AfterFunc(10*time.Millisecond, expire) })
			}
			resume := sync.OnceFunc(func() { p.resume <- struct{}{} })
			hasFallenBack := p.fallsBack(whenQueued(ctx, overASecond, resume), client, web, path)
			testkit.ExpectResults(t, agent, client, want)
			if took := agent.Reports()[0].Took; took == 0 || took >= overASecond || hasFallenBack != (path == "/hang") {
				t.Error(path, took, hasFallenBack)
			}
		}
	})
}

func TestQueuedCallKeepsItsWorker(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "http")
		agent := testkit.NewAgent(t, testkit.Policy{})
		agent.Start(t)
		client := breakerd.New(breakerd.Options{Socket: agent.Socket, Workers: 8})
		defer client.Close()
		client.Flush()
		web := p.guarded(client, 1)
		// The reserve needs the usual latency, and does not apply to more requests than workers.
		for range 30 {
			p.get(web, "/")
		}
		p.occupy(web, "/hang")
		ctx := t.Context()
		errs := make(chan error, 7)
		for range cap(errs) {
			go func() { _, err := p.post(ctx, web, "/"); errs <- err }()
		}
		var rejection *breakerd.RejectedError
		if err := <-errs; !errors.As(err, &rejection) || rejection.Code != "pool_full" {
			t.Error(err)
		}
	})
}
