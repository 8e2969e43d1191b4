package breakerd_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

type key struct{}

func fail(ctx context.Context, service *breakerd.Service, err error) error {
	_, err = breakerd.Do(ctx, service, func(context.Context) (int, error) { return 0, err })
	return err
}

// The cases follow the documentation of the package context, and the ways in which a function can end.
func TestDoChangesNothing(t *testing.T) {
	type cancel = context.CancelCauseFunc
	own := errors.New("own")
	for _, row := range []struct {
		name, results string
		isLate        bool
		call          func(context.Context, cancel) error
	}{
		{"result", "success", false, func(context.Context, cancel) error { return nil }},
		{"error", "failure", false, func(context.Context, cancel) error { return own }},
		{"nil pointer as error", "failure", false, func(context.Context, cancel) error { return (*pgError)(nil) }},
		{"no rows", "ignored", false, func(context.Context, cancel) error { return sql.ErrNoRows }},
		{"panic", "failure", false, func(context.Context, cancel) error { panic(own) }},
		{"Goexit", "failure", false, func(context.Context, cancel) error { runtime.Goexit(); return nil }},
		{"ended context", "cancelled", true, func(ctx context.Context, _ cancel) error { return context.Cause(ctx) }},
		{"a driver's own error for a cancellation", "abandoned", false, func(ctx context.Context, cancel cancel) error {
			time.AfterFunc(testkit.Stall, func() { cancel(nil) })
			<-ctx.Done()
			return own
		}},
		{"aborted handler", "abandoned", false, func(_ context.Context, cancel cancel) error {
			time.Sleep(testkit.Stall)
			cancel(nil)
			panic(http.ErrAbortHandler)
		}},
	} {
		testkit.Compare(t, row.name, row.results, func(t *testing.T, client *breakerd.Client) (seen string) {
			ctx, cancel := context.WithCancelCause(context.WithValue(context.Background(), key{}, "value"))
			if row.isLate {
				cancel(own)
			}
			var kept, child context.Context
			var stop func()
			call := func(ctx context.Context) (any, error) {
				kept = ctx
				child, stop = context.WithCancel(ctx)
				return statusError(503), row.call(ctx, cancel)
			}
			done := make(chan struct{})
			go func() {
				defer func() { seen += fmt.Sprint(recover()); close(done) }()
				if client == nil {
					seen = fmt.Sprint(call(ctx))
				} else {
					seen = fmt.Sprint(breakerd.Do(ctx, client.Service(testkit.Service), call))
				}
			}()
			<-done
			defer stop()
			seen += fmt.Sprint(kept.Deadline()) + fmt.Sprint(kept.Err(), kept.Value(key{}))
			cancel(own)
			<-child.Done()
			return seen + fmt.Sprint(kept.Err(), context.Cause(kept), child.Err(), context.Cause(child))
		})
	}
}

func TestPolicyTimeoutEndsOnlyCallsThatHaveNotReturned(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Timeout: 500 * time.Millisecond})
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		returned, _ := breakerd.Do(ctx, client.Service("db"), func(ctx context.Context) (<-chan struct{}, error) {
			if _, hasDeadline := ctx.Deadline(); hasDeadline {
				t.Error("a driver could copy the deadline to an open result")
			}
			return ctx.Done(), nil
		})
		_, err := breakerd.DoWithFallback(ctx, client.Service("db"), func(ctx context.Context) (int, error) {
			child, stop := context.WithCancel(ctx)
			defer stop()
			<-child.Done()
			<-ctx.Done()
			if _, ok := ctx.Deadline(); !ok || child.Err() != context.DeadlineExceeded || context.Cause(ctx) != context.DeadlineExceeded {
				t.Error(ok, child.Err(), context.Cause(ctx))
			}
			return 0, &pgError{"57014", "canceling statement due to user request"}
		}, func(error) (int, error) { return 0, nil })
		runtime.GC()
		if isClosed(returned) || err != nil {
			t.Error(isClosed(returned), err)
		}
		testkit.ExpectResults(t, agent, client, "success timeout")
		cancel()
		testkit.WaitFor(t, "the parent's cancellation", func() bool { return isClosed(returned) })
	})
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

func TestCallThatItsOwnTimerCancelsRunsTheFallback(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		call := func(context.Context) (int, error) { time.Sleep(testkit.Stall); return 0, context.Canceled }
		fallback := func(error) (int, error) { return 0, nil }
		if _, err := breakerd.DoWithFallback(context.Background(), breakerd.NewFake().Service("db"), call, fallback); err != nil {
			t.Error(err)
		}
	})
}

func TestProbeLetsNoInnerCallPassAnOverride(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{State: "half_open"})
		service := client.Service("db")
		ctx := holdPermit(t, service)
		before := fail(ctx, service, nil)
		agent.Set(testkit.Policy{State: "forced_open"})
		client.Flush()
		if after := fail(ctx, service, nil); before != nil || after == nil {
			t.Error(before, after)
		}
	})
}

func TestRejectionOfAnotherServiceHidesNoFailure(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		fake.OpenBreaker("coupons")
		_, _ = breakerd.Do(context.Background(), fake.Service("pay"), func(ctx context.Context) (int, error) {
			return 0, errors.Join(fail(ctx, fake.Service("coupons"), nil), io.ErrClosedPipe)
		})
		if got := results(fake, "pay"); got != "failure " {
			t.Error(got)
		}
	})
}

func TestReturningAgentGetsNoOutdatedFailures(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent := testkit.NewAgent(t, testkit.Policy{})
		client := breakerd.New(breakerd.Options{Socket: agent.Socket})
		defer client.Close()
		for _, err := range []error{nil, io.EOF, io.EOF, nil, context.DeadlineExceeded} {
			_ = fail(context.Background(), client.Service("db"), err)
		}
		agent.Start(t)
		testkit.ExpectResults(t, agent, client, "success success timeout")
		if lost := client.Counters().OutcomesLost; lost != 2 {
			t.Error(lost)
		}
	})
}
