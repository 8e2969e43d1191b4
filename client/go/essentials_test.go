package breakerd_test

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// cache stores a value, and returns a function that reads it through a failing call.
func cache[T any](fallback breakerd.Fallback[T], value T) func() (breakerd.Answer[T], error) {
	fake := breakerd.NewFake()
	fake.CacheResponses("pay", time.Hour)
	call := func(err error) (breakerd.Answer[T], error) {
		return breakerd.DoWithPolicy(context.Background(), fake.Service("pay"), fallback, func(context.Context) (T, error) { return value, err })
	}
	testkit.Must(call(nil))
	return func() (breakerd.Answer[T], error) { return call(io.EOF) }
}

func TestCallersCannotChangeCachedValues(t *testing.T) {
	type cart struct {
		Items map[string]any
		Made  time.Time
		Next  *cart
	}
	made := time.Now()
	build := func() *cart { return &cart{Items: map[string]any{"a": []byte{1}, "b": nil}, Made: made} }
	value := build()
	read := cache(breakerd.Fallback[*cart]{}, value)
	for range 2 {
		value.Items["a"].([]byte)[0]++
		if value = testkit.Must(read()).Value; !reflect.DeepEqual(value, build()) {
			t.Fatal("the cache has", value)
		}
	}
}

func TestUnsuitableValuesAreNotCached(t *testing.T) {
	cyclic := map[string]any{}
	cyclic["a"], cyclic["b"] = cyclic, cyclic
	plain := breakerd.Fallback[any]{}
	for name, read := range map[string]func() (breakerd.Answer[any], error){
		"reader":       cache[any](plain, strings.NewReader("once")),
		"inner reader": cache[any](plain, struct{ Body io.Reader }{strings.NewReader("once")}),
		"cycle":        cache[any](plain, cyclic),
		"too large":    cache(breakerd.Fallback[any]{Size: func(any) int { return 16<<20 + 1 }}, 1),
		"panic":        cache(breakerd.Fallback[any]{Clone: func(any) any { panic("own") }}, 1),
	} {
		if _, err := read(); err != io.EOF {
			t.Error(name, "gave", err)
		}
	}
	if answer := testkit.Must(cache(plain, nil)()); answer.Source != breakerd.SourceCached {
		t.Error("nil gave", answer)
	}
}

// caching returns a function that makes a call with the policy's fallback, and says whether the cache has answered.
func caching() func(key string, call func() error) bool {
	fake := breakerd.NewFake()
	fake.CacheResponses("pay", time.Hour)
	return func(key string, call func() error) bool {
		answer, _ := breakerd.DoWithPolicy(context.Background(), fake.Service("pay"), breakerd.Fallback[int]{Key: key},
			func(context.Context) (int, error) { return 1, call() })
		return answer.Source == breakerd.SourceCached
	}
}

func TestOnlyNegativeAnswersEvict(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		call := caching()
		for err, isKept := range map[error]bool{
			statusError(403): false, statusError(404): false, sql.ErrNoRows: false,
			breakerd.WithOutcome(io.EOF, breakerd.Outcome{Result: breakerd.Success}): false,
			statusError(408): true, statusError(429): true, context.Canceled: true, &breakerd.RejectedError{}: true,
		} {
			call("key", func() error { return nil })
			call("key", func() error { return err })
			if call("key", func() error { return io.EOF }) != isKept {
				t.Errorf("after %#v, kept is %t", err, !isKept)
			}
		}
	})
}

func TestEarlierCallDoesNotUndoAnEviction(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, each := range []struct {
			key       string
			evictions int
			isCached  bool
		}{{"0", 1, false}, {"0", 2_000, false}, {"other", 1, true}} {
			call := caching()
			call(each.key, func() error {
				time.Sleep(time.Millisecond)
				for key := range each.evictions {
					call(strconv.Itoa(key), func() error { return statusError(403) })
				}
				return nil
			})
			if call(each.key, func() error { return io.EOF }) != each.isCached {
				t.Errorf("expected %+v", each)
			}
		}
	})
}

func TestDefaultOfAnotherTypeLeavesTheError(t *testing.T) {
	fake := breakerd.NewFake()
	for json, want := range map[string]error{`7`: nil, `"seven"`: io.EOF} {
		fake.DefaultValue("pay", json)
		answer, err := breakerd.DoWithPolicy(context.Background(), fake.Service("pay"), breakerd.Fallback[int]{},
			func(context.Context) (int, error) { return 0, io.EOF })
		if err != want || (answer.Value == 7) != (want == nil) {
			t.Error(json, "gave", answer, err)
		}
	}
}

func TestListenerMayCallTheRejectedService(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		fake.OpenBreaker("pay")
		// Each listener waits for the other, so neither rejection may be mistaken for a nested one.
		var listening, calling sync.WaitGroup
		listening.Add(2)
		events := make(chan error, 10)
		fake.Listen(func(context.Context, breakerd.Event) {
			listening.Done()
			listening.Wait()
			events <- fail(context.Background(), fake.Service("pay"), nil)
		})
		for range 2 {
			calling.Go(func() { _ = fail(context.Background(), fake.Service("pay"), nil) })
		}
		calling.Wait()
		if len(events) != 2 || fake.Rejections("pay") != 4 {
			t.Error(len(events), "events for", fake.Rejections("pay"), "rejections")
		}
	})
}

func TestBlockedListenerDoesNotStallTheConnection(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{State: "half_open"})
		changes := make(chan breakerd.State)
		client.Listen(func(_ context.Context, event breakerd.Event) { changes <- event.To })
		_ = fail(context.Background(), client.Service("pay"), nil)
		states := []breakerd.State{breakerd.StateOpen, breakerd.StateRamping}
		for _, state := range states {
			agent.Set(testkit.Policy{State: string(state)})
			if !client.Flush() || client.Service("pay").State(context.Background()) != state {
				t.Fatal("the client has missed", state)
			}
		}
		if got := []breakerd.State{<-changes, <-changes}; !reflect.DeepEqual(got, states) {
			t.Error("the listener got", got)
		}
	})
}

func TestLocalProbeCoversCallToAnInstance(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		absent := testkit.NewAgent(t, testkit.Policy{})
		client := breakerd.New(breakerd.Options{Socket: absent.Socket, LocalBreaker: &breakerd.LocalBreaker{Failures: 2, Wait: time.Second}})
		defer client.Close()
		ctx, pay := context.Background(), client.Service("pay")
		for step, want := range []breakerd.State{"closed", "closed", "closed", "half_open", "closed"} {
			_, _ = breakerd.Do(ctx, pay, func(ctx context.Context) (int, error) {
				if step == 1 || step == 4 {
					return 0, fail(ctx, client.Service("pay/a"), nil)
				}
				return 0, io.EOF
			})
			time.Sleep(time.Second)
			if got := pay.State(ctx); got != want {
				t.Fatal("after step", step, "it is", got)
			}
		}
	})
}

func TestNoRetryBeyondTheDeadline(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		retries := breakerd.Retries{Service: breakerd.NewFake().Service("pay"), LongestWait: time.Hour}
		err := breakerd.WithOutcome(errors.New("busy"), breakerd.Outcome{Result: breakerd.Throttled, RetryAfter: time.Hour})
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if retries.Allows(ctx, err) || !retries.Allows(context.Background(), err) || retries.Wait(1000, err) != time.Hour {
			t.Error("Retry-After must fit into the deadline, and be waited for")
		}
	})
}

func TestGracefulGoAwayIsAbandonedButIsRetriedAndRunsTheFallback(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		goAway := errors.New("http2: Transport: cannot retry err [http2: Transport received Server's graceful shutdown GOAWAY] after")
		pay := breakerd.NewFake().Service("pay")
		call := func(context.Context) (int, error) { return 0, goAway }
		_, err := breakerd.DoWithFallback(context.Background(), pay, call, func(error) (int, error) { return 0, nil })
		isRetried := breakerd.Retries{Service: pay}.Allows(context.Background(), goAway)
		if result := breakerd.OutcomeOfError(goAway).Result; result != breakerd.Abandoned || err != nil || !isRetried {
			t.Error(result, err, isRetried)
		}
	})
}

func TestPolicyFollowsInnerGuards(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		server := serve(t, "http", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(testkit.Must(strconv.Atoi(r.URL.RawQuery)))
			_, _ = io.WriteString(w, r.URL.RawQuery)
		}))
		// The answer, and what the cache has afterwards.
		for calls, want := range map[string]string{
			"pay?503": "200 200", "pay/a?503": "200 200", "pay?404": "404 500", "pay/a?503 pay/b?201": "201 201",
			"host?503": "503 200", "host?503 host?201": "201 201", "host?503 pay?201": "201 200",
			"host?403": "403 500", "pay?403 pay?503": "503 500", "pay?401 pay?201": "201 201", "pay?408": "408 200", "pay?429": "200 200",
		} {
			fake := breakerd.NewFake()
			fake.CacheResponses("pay", time.Hour)
			name := func(r *http.Request) string { return r.URL.Path[1:] }
			web := http.Client{Transport: &breakerd.Transport{Client: fake.Client, Base: inMemory(), Name: name}}
			get := func(paths string) string {
				return testkit.Must(breakerd.DoWithPolicy(context.Background(), fake.Service("pay"), breakerd.Fallback[string]{},
					func(ctx context.Context) (body string, err error) {
						for path := range strings.FieldsSeq(paths) {
							response := testkit.Must(web.Do(testkit.Must(http.NewRequestWithContext(ctx, http.MethodGet, server+"/"+path, nil))))
							body, err = string(testkit.Must(io.ReadAll(response.Body))), response.Body.Close()
						}
						return body, err
					})).Value
			}
			if got := strings.Join([]string{get("pay?500"), get("pay?200"), get(calls), get("pay?500")}, " "); got != "500 200 "+want {
				t.Error(calls, "gave", got)
			}
		}
	})
}
