//go:build system

package breakerd_test

// What the garbage collector ends. Its finalizers cannot run in virtual time.

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

func TestOnlyAnUnreachablePermitIsCancelled(t *testing.T) {
	for _, permits := range []bool{false, true} {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: permits})
		kept := testkit.Must(client.Service("pay").Acquire(context.Background()))
		testkit.Must(client.Service("pay").Acquire(context.Background()))
		testkit.WaitFor(t, "the dropped permit to end", func() bool {
			runtime.GC()
			return client.Flush() && agent.Results() == "cancelled" && agent.InFlight() == 1
		})
		kept.Report(breakerd.Outcome{Result: breakerd.Success})
		testkit.ExpectResults(t, agent, client, "cancelled success")
	}
}

func TestReportedPermitDoesNotAffectALaterOne(t *testing.T) {
	agent, client := testkit.Connect(t, testkit.Policy{})
	earlier := testkit.Must(client.Service("pay").Acquire(context.Background()))
	earlier.ReportError(nil)
	testkit.Must(client.Service("pay").Acquire(context.Background()))
	earlier.ReportError(nil)
	testkit.WaitFor(t, "the dropped permit to end", func() bool {
		runtime.GC()
		return client.Flush() && agent.Results() == "success cancelled"
	})
	runtime.KeepAlive(earlier)
}

// lasting is a context that never ends, and counts its followers.
type lasting struct {
	context.Context
	done      chan struct{}
	followers atomic.Int64
}

func (l *lasting) Done() <-chan struct{} { return l.done }

func (l *lasting) AfterFunc(func()) func() bool {
	l.followers.Add(1)
	return func() bool { l.followers.Add(-1); return true }
}

func TestLastingContextKeepsNoCalls(t *testing.T) {
	_, client := testkit.Connect(t, testkit.Policy{Timeout: time.Hour})
	parent := &lasting{Context: context.Background(), done: make(chan struct{})}
	for range 100 {
		_, _ = breakerd.Do(parent, client.Service("db"), func(ctx context.Context) (bool, error) { return isClosed(ctx.Done()), nil })
	}
	testkit.WaitFor(t, "the calls to be freed", func() bool { runtime.GC(); return parent.followers.Load() == 0 })
}
