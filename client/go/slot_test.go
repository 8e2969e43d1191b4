package breakerd

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

// withOneSlot returns a service whose agent has left max_concurrent: 1 behind.
func withOneSlot(t *testing.T) *Service {
	client := New(Options{Socket: t.TempDir() + "/absent", Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	t.Cleanup(client.Close)
	client.Flush()
	u := &client.agent.(*link).tally("db").use
	u.pool.change(func() { u.maxConcurrent = 1 })
	t.Cleanup(func() {
		if u.idleSlots != 0 || u.undecided != 0 || u.held.Load() != 0 {
			t.Error("leaked:", u.idleSlots, u.undecided, u.held.Load())
		}
	})
	return client.Service("db")
}

func TestOuterGuardKeepsItsSlotBetweenInnerCalls(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		db := withOneSlot(t)
		outer, _ := db.acquire(context.Background(), nil)
		for _, result := range []Result{Success, Failure, Success} {
			inner, err := db.acquire(outer.context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := db.acquire(outer.context(), nil); err == nil {
				t.Fatal("a parallel call has exceeded the limit")
			}
			inner.report(Outcome{Result: result})
			if _, err := db.acquire(context.Background(), nil); err == nil {
				t.Fatal("another call has taken the slot after a", result)
			}
		}
		outer.report(Outcome{Result: Success})
	})
}

func TestNestedWaitersTakeTurnsInOneSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		db := withOneSlot(t).WithWait(20 * time.Second)
		var running atomic.Int64
		var fanOut func(ctx context.Context, levels int)
		fanOut = func(ctx context.Context, levels int) {
			if levels == 0 {
				if running.Add(1) > 1 {
					t.Error("two calls run at once")
				}
				time.Sleep(time.Millisecond)
				running.Add(-1)
				return
			}
			var calls sync.WaitGroup
			for range 3 {
				calls.Go(func() {
					if _, err := Do(ctx, db, func(ctx context.Context) (any, error) { fanOut(ctx, levels-1); return nil, nil }); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
		fanOut(context.Background(), 3)
	})
}
