package breakerd_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/scope"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

var onlyContinued = testkit.Policy{State: "half_open", OnlyContinued: true}

// beginRequest makes a plain call to "pay" in a new scope. The agent then rejects new requests.
func beginRequest(ctx context.Context, t *testing.T, answer error) (context.Context, *testkit.Agent, *breakerd.Service) {
	agent, client := testkit.Connect(t, testkit.Policy{})
	pay, request := client.Service("pay"), breakerd.WithRequest(ctx)
	_ = fail(ctx, pay, nil)
	_, _ = breakerd.DoWithFallback(request, pay, func(context.Context) (int, error) { return 0, answer }, func(error) (int, error) { return 0, nil })
	agent.Set(onlyContinued)
	client.Flush()
	if fail(breakerd.WithRequest(ctx), pay, nil) == nil {
		t.Fatal("a new request was allowed")
	}
	return request, agent, pay
}

// levelsOf makes a successful call that asks the agent, and returns the levels of its progress.
func levelsOf(ctx context.Context, agent *testkit.Agent, service *breakerd.Service) int {
	testkit.Must(service.Acquire(ctx)).Report(breakerd.Outcome{Result: breakerd.Success})
	lines := agent.Lines("acquire")
	if last := lines[len(lines)-1]; len(last) == 8 && last[2] == "0" {
		return testkit.Must(strconv.Atoi(last[6]))
	}
	return 0
}

func TestRequestContinuesAfterAnAnswer(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, each := range []struct {
			answer    error
			continues bool
		}{{nil, true}, {statusError(404), true}, {io.EOF, false}} {
			ctx, _, pay := beginRequest(context.Background(), t, each.answer)
			if err := fail(breakerd.WithRequest(ctx), pay, nil); (err == nil) != each.continues {
				t.Error(each, err)
			}
		}
	})
}

func TestWorkLeavesARequestThatHasEnded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		parent, cancel := context.WithCancel(context.Background())
		ctx, _, pay := beginRequest(parent, t, nil)
		ctx = context.WithoutCancel(ctx)
		before := fail(ctx, pay, nil)
		if cancel(); before != nil || fail(ctx, pay, nil) == nil {
			t.Error("only the call before the end should be allowed:", before)
		}
	})
}

func TestFiftyParallelCallsContinueAndNestedGuardsCountOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, _, pay := beginRequest(context.Background(), t, nil)
		errs, allowed := make(chan error), 0
		for range 60 {
			go func() {
				_, err := breakerd.Do(ctx, pay, func(ctx context.Context) (int, error) { return 0, fail(ctx, pay, nil) })
				errs <- err
			}()
		}
		for range 60 {
			if <-errs == nil {
				allowed++
			}
		}
		if allowed != 50 {
			t.Error(allowed)
		}
	})
}

func TestContinuingCallPassesWaitingOnes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		parent := t.Context()
		ctx, agent, pay := beginRequest(parent, t, nil)
		startCall(parent, pay.WithWait(time.Hour), t.Fail)
		expectWaiters(t, agent, 1)
		if err := fail(ctx, pay.WithWait(5*time.Second), nil); err != nil {
			t.Error(err)
		}
	})
}

func TestProgressIsTheLongestPrefixOfTheSameClient(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx := breakerd.WithRequest(context.Background())
		for range 2 {
			agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
			for want, name := range []string{"a/b/c", "a/bc", "a/b/d", "a/b/c/d", "a/b/c/d"} {
				if got := levelsOf(ctx, agent, client.Service(name)); got != want {
					t.Errorf("%s has %d levels, want %d", name, got, want)
				}
			}
		}
	})
}

func TestScopeIsBoundedInTimeAndNames(t *testing.T) {
	ctx := breakerd.WithRequest(context.Background())
	begin := func(name string) *scope.Call { return scope.Begin(ctx, t, name, nil) }
	for index := range 257 {
		begin(strconv.Itoa(index)).Answered(strconv.Itoa(index), time.Second)
	}
	begin("255").Answered("255", 29*time.Second)
	if got := begin("255").Progress("255", 31*time.Second); got != (scope.Progress{Levels: 1, Ago: 2 * time.Second}) {
		t.Error(got)
	}
	if late, extra := begin("255").Progress("255", 32*time.Second), begin("256").Progress("256", time.Second); late.Levels+extra.Levels != 0 {
		t.Error(late, extra)
	}
}

func TestMiddlewareJoinsOnlyItsOwnRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		var got []int
		var latest context.Context
		call := func(ctx context.Context) { latest, got = ctx, append(got, levelsOf(ctx, agent, client.Service("pay"))) }
		inner := breakerd.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) { call(request.Context()) }))
		breakerd.Middleware(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
			call(request.Context())
			inner.ServeHTTP(response, request)
			inner.ServeHTTP(response, httptest.NewRequest("GET", "/", nil).WithContext(request.Context()))
			call(request.Context())
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		if call(latest); !reflect.DeepEqual(got, []int{0, 1, 0, 1, 0}) {
			t.Error(got)
		}
	})
}

func TestMiddlewareKeepsTheWriterTheUploadAndTheRoute(t *testing.T) {
	mux, recorder := http.NewServeMux(), httptest.NewRecorder()
	mux.HandleFunc("/upload", func(response http.ResponseWriter, request *http.Request) {
		if err := request.ParseMultipartForm(0); err != nil || response != recorder {
			t.Error(err, response)
		}
	})
	request := httptest.NewRequest("POST", "/upload", strings.NewReader("--b--\r\n"))
	request.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	breakerd.Middleware(mux).ServeHTTP(recorder, request)
	if request.MultipartForm == nil || request.Pattern != "/upload" {
		t.Error(request.MultipartForm, request.Pattern)
	}
}

func TestOuterMiddlewareCanReadAParsedForm(t *testing.T) {
	request := httptest.NewRequest("POST", "/", strings.NewReader("user=ann"))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	parse := http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) { request.FormValue("user") })
	breakerd.Middleware(parse).ServeHTTP(httptest.NewRecorder(), request)
	if request.FormValue("user") != "ann" || request.PostFormValue("user") != "ann" {
		t.Error(request.Form, request.PostForm)
	}
}

func TestEachMessageOfAWebSocketCanBeARequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		request := httptest.NewRequest("GET", "/", nil)
		request.Header.Set("Upgrade", "WebSocket")
		var got []int
		breakerd.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
			for range 2 {
				ctx, pay := breakerd.WithRequest(request.Context()), client.Service("pay")
				got = append(got, levelsOf(ctx, agent, pay), levelsOf(ctx, agent, pay))
			}
		})).ServeHTTP(httptest.NewRecorder(), request)
		if !reflect.DeepEqual(got, []int{0, 1, 0, 1}) {
			t.Error(got)
		}
	})
}

func TestResponseBeginsARequestBeforeItsBodyEnds(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		ctx, pay := breakerd.WithRequest(context.Background()), client.Service("pay")
		permit := testkit.Must(pay.Acquire(ctx))
		defer permit.Report(breakerd.Outcome{Result: breakerd.Success})
		if permit.Responded(); levelsOf(ctx, agent, pay) != 1 {
			t.Error("the next call does not continue the request")
		}
	})
}

func TestOuterGuardKeepsTheTimeOfAnInnerAnswer(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const work = 200 * time.Millisecond
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		ctx, pay := breakerd.WithRequest(context.Background()), client.Service("pay")
		testkit.Must(breakerd.Do(ctx, pay, func(ctx context.Context) (int, error) {
			defer time.Sleep(work)
			return 0, fail(ctx, pay, nil)
		}))
		levelsOf(ctx, agent, pay)
		lines := agent.Lines("acquire")
		if ago := testkit.Must(time.ParseDuration(lines[len(lines)-1][7] + "us")); ago != work {
			t.Error(ago)
		}
	})
}

func TestSuccessAfterTheTimeoutBeginsNoRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true, Timeout: time.Millisecond})
		ctx, pay := breakerd.WithRequest(context.Background()), client.Service("pay")
		_, _ = breakerd.Do(ctx, pay, func(context.Context) (int, error) { time.Sleep(5 * time.Millisecond); return 0, nil })
		if levelsOf(ctx, agent, pay) != 0 {
			t.Error("the agent counts that call as a timeout")
		}
	})
}
