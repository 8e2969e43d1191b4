package breakerd

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestReserveWaitsRejectsAndTriesAgain(t *testing.T) {
	const ms = time.Millisecond
	var r reserve
	expect := func(at time.Duration, own int64, want admission) {
		t.Helper()
		if got := r.admit(at, usage{32, own, own}); got != want {
			t.Errorf("%d with %d calls at %s, want %d", got, own, at, want)
		}
	}
	expect(0, 31, allowCall)
	r.recordEnd(0, usage{workers: 32}, true, 10*ms)
	expect(0, 23, allowCall)
	expect(0, 24, admission(750*ms))
	expect(750*ms, 24, rejectCall)
	expect(1500*ms, 24, allowCall)
	r.recordSent(1500 * ms)
	expect(1500*ms, 25, rejectCall)
	r.recordEnd(1510*ms, usage{32, 24, 24}, true, 10*ms)
	expect(2000*ms, 27, allowCall)
	expect(2000*ms, 28, admission(2750*ms))

	r = reserve{}
	r.recordEnd(0, usage{32, 31, 31}, true, 10*ms)
	expect(0, 31, allowCall)
	r.recordEnd(1000*ms, usage{32, 31, 31}, false, 1000*ms)
	expect(1000*ms, 31, admission(1750*ms))
}

// testPool has four workers, of which one service gets three.
type testPool struct {
	*testing.T
	*link
}

func newTestPool(t *testing.T) testPool {
	p := testPool{t, &link{pool: pool{workers: 4, source: "option"}, tallies: map[string]*tally{}}}
	p.receive(fields{"heartbeat", "2"})
	for _, name := range []string{"pay", "page"} {
		p.tally(name).use.reserve = reserve{samples: samplesMax}
		p.receive(strings.Split(strings.ReplaceAll(closedLine, "pay", name), "\t"))
	}
	return p
}

func (p testPool) call(ctx context.Context, name string) (*Permit, error) {
	return (&Service{agent: p.link, name: name}).admit(ctx)
}

func (p testPool) hold(ctx context.Context, name string, calls int) (last *Permit) {
	p.Helper()
	for range calls {
		var err error
		if last, err = p.call(ctx, name); err != nil {
			p.Fatal(err)
		}
	}
	return last
}

// wait returns once another call waits.
func (p testPool) wait(ctx context.Context) <-chan error {
	result, before := make(chan error, 1), p.pool.waiting.Load()
	go func() {
		_, err := p.call(ctx, "pay")
		result <- err
	}()
	for p.pool.waiting.Load() == before && len(result) == 0 {
		time.Sleep(time.Millisecond)
	}
	return result
}

func (p testPool) expectUse(total, waiting int64) {
	p.Helper()
	if p.pool.total.Load() != total || p.pool.waiting.Load() != waiting {
		p.Fatalf("%d in flight and %d waiting, want %d and %d", p.pool.total.Load(), p.pool.waiting.Load(), total, waiting)
	}
}

func (p testPool) expectRejection(code, reason string) {
	p.Helper()
	var got *RejectedError
	_, err := p.call(context.Background(), "pay")
	if !errors.As(err, &got) || *got != (RejectedError{"pay", "closed", code, reason, "own", 0, nil}) {
		p.Fatalf("%#v", err)
	}
}

func TestPoolRejectsAndReportsByMode(t *testing.T) {
	p, ctx := newTestPool(t), context.Background()
	p.hold(ctx, "pay", 3)
	p.expectRejection("pool_full", "slow calls hold 3 of 4 workers, and the rest are reserved")
	p.receive(fields{"heartbeat", "1"})
	p.hold(ctx, "pay", 1)
	if batch, _ := p.nextBatch(); strings.Contains(string(batch), "pool") {
		t.Errorf("an older agent gets %q", batch)
	}
	p.receive(fields{"heartbeat", "2"})
	for _, mode := range []string{"shadow", "off"} {
		p.receive(fields{"limits", "pay", mode, "7"})
		p.hold(ctx, "pay", 1)
	}
	if batch, _ := p.nextBatch(); !strings.HasSuffix(string(batch), "pool\tpay\t4\toption\t0\t0\t6\t1\t1\n") {
		t.Errorf("sent %q", batch)
	}
	p.lose("killed")
	p.hold(ctx, "pay", 1)
	p.expectRejection("max_concurrent", "7 calls in flight (max_concurrent)")
	p.expectUse(7, 0)
}

func TestWaitingCallsLeaveProceedInOrderAndFanOut(t *testing.T) {
	p, ctx := newTestPool(t), context.Background()
	p.tally("pay").use.reserve.usual = 10 * time.Second
	one, other := p.hold(ctx, "pay", 1), p.hold(ctx, "pay", 2)
	leaving, leave := context.WithCancel(ctx)
	left, first, second, third := p.wait(leaving), p.wait(ctx), p.wait(ctx), p.wait(ctx)
	if leave(); <-left != context.Canceled || <-p.wait(leaving) != context.Canceled {
		t.Fatal("a cancelled call must return its context's error")
	}
	one.Report(Outcome{Result: Cancelled})
	err := <-first
	p.expectUse(3, 2)
	other.Report(Outcome{Result: Success})
	p.expectUse(4, 0)
	if err = errors.Join(err, <-second, <-third); err != nil {
		t.Error(err)
	}
}

func TestNestedGuardsAndStreamsHoldNoFurtherWorker(t *testing.T) {
	p := newTestPool(t)
	page := &Service{agent: p.link, name: "page"}
	p.tallyOf(page)
	stream, _ := Do(context.Background(), page, func(ctx context.Context) (*Permit, error) {
		p.hold(context.Background(), "pay", 2)
		p.hold(ctx, "pay", 1).Report(Outcome{Result: Success})
		p.expectUse(3, 0)
		return p.hold(p.hold(ctx, "pay", 1).Context(), "pay", 1), nil
	})
	p.expectUse(3, 0)
	stream.Responded()
	p.expectUse(2, 0)
	stream.setWaiting(true)
	p.expectUse(3, 0)
	stream.Report(Outcome{Result: Failure})
	p.expectUse(2, 0)
}

func TestPoolSize(t *testing.T) {
	for _, each := range []struct {
		option   int
		variable string
		want     int64
		isLogged bool
	}{{8, "x", 8, false}, {0, " 32 ", 32, false}, {-1, "32", 32, true}, {0, "", 10_000, false}, {0, "1000001", 10_000, true}} {
		t.Setenv("BREAKERD_WORKERS", each.variable)
		var log bytes.Buffer
		l := &link{options: Options{Workers: each.option}, warnings: warnings{logger: slog.New(slog.NewTextHandler(&log, nil))}}
		if got, _ := l.poolSize(); got != each.want || log.Len() > 0 != each.isLogged {
			t.Error(each, "gives", got, log.String())
		}
	}
}
