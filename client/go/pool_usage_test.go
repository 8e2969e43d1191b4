package breakerd

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	poolrules "example.com/breakerd/internal/pool"
	"example.com/breakerd/internal/testkit/virtual"
)

// newPatientPool rejects no call to "pay" during a test.
func newPatientPool(t *testing.T, workers int64) testPool {
	p := newTestPool(t)
	p.pool.workers, p.pool.services["pay"].reserve.Usual = workers, time.Hour
	return p
}

func newRequest() context.Context {
	return WithRequest(context.Background())
}

// expectSeen checks the use that a new call without a scope sees.
func (p testPool) expectSeen(name string, want poolrules.Usage) {
	p.Helper()
	u := &p.tally(name).use
	p.pool.mutex.Lock()
	defer p.pool.mutex.Unlock()
	if want.Workers = p.pool.workers; u.usage(nil, 0) != want {
		p.Fatalf("%s sees %+v, want %+v", name, u.usage(nil, 0), want)
	}
}

func TestParallelCallsHoldOneWorkerAlsoInAnAmplePool(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPatientPool(t, 16)
		p.hold(context.Background(), "pay", 1).report(Outcome{Result: Success})
		pay := &Service{agent: p.link, name: "pay"}
		p.tallyOf(pay)
		request := newRequest()
		plain := pay.beginPlain(request, nil)
		calls := []*permitState{p.hold(request, "pay", 1)}
		for range 11 {
			for request, i := newRequest(), 0; i < 4; i++ {
				calls = append(calls, p.hold(request, "pay", 1))
			}
		}
		p.expectSeen("pay", poolrules.Usage{Total: 12, Own: 12, Endpoint: 12, Scoped: 12, Parallel: 34})
		if reason := p.tally("pay").poolRejection().Reason; !strings.Contains(reason, "12 of 16 workers") {
			t.Error(reason)
		}
		plain.report(&ended{Result: Success})
		for _, call := range calls {
			call.report(Outcome{Result: Success})
		}
		p.expectSeen("pay", poolrules.Usage{})
	})
}

func TestAllowedRequestDoesNotWaitBehindOthers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, request := newPatientPool(t, 16), newRequest()
		last := p.hold(context.Background(), "pay", 12)
		leaving, leave := context.WithCancel(newRequest())
		first, other, second := p.wait(request, "pay"), p.wait(leaving, "pay"), p.wait(request, "pay")
		p.expectSeen("pay", poolrules.Usage{Total: 12, Own: 12, Endpoint: 12, Waiting: 2, OwnWaiting: 2, ScopedWaiting: 2})
		last.report(Outcome{Result: Cancelled})
		p.expectUse(13, 1)
		p.hold(request, "pay", 1)
		if leave(); <-first != nil || <-second != nil || <-other != context.Canceled {
			t.Error("only the cancelled call must fail")
		}
		p.expectSeen("pay", poolrules.Usage{Total: 12, Own: 12, Endpoint: 12, Scoped: 1, Parallel: 2})
	})
}

func TestRequestDoesNotWaitBehindBackgroundCalls(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPatientPool(t, 4)
		p.hold(context.Background(), "pay/b", 1).report(Outcome{Result: Success})
		background := t.Context()
		for range 4 {
			p.wait(background, "pay/a")
		}
		if <-p.wait(newRequest(), "pay/a") != nil || p.pool.waiting.Load() == 0 {
			t.Error("only the request must pass")
		}
	})
}

func TestNestedRestingAndLateCallsKeepTheirRequestExact(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPatientPool(t, 16)
		ctx, end := context.WithCancel(context.Background())
		request := WithRequest(ctx)
		outer := p.hold(request, "pay/a", 1)
		between := p.hold(outer.context(), "page", 1)
		inner, stream := p.hold(between.context(), "pay/b", 1), p.hold(request, "pay/b", 1)
		patient, err := (&Service{agent: p.link, name: "pay/b", wait: time.Minute}).admit(request, nil)
		if end(); err != nil {
			t.Fatal(err)
		}
		p.expectSeen("pay/b", poolrules.Usage{Total: 1, Own: 1, Endpoint: 1, Scoped: 1, Parallel: 2})
		stream.responded()
		p.expectSeen("pay/b", poolrules.Usage{Total: 1, Own: 1, Endpoint: 1, Scoped: 1, Parallel: 1})
		stream.setWaiting(true)
		for _, call := range []*permitState{outer, patient, inner, between, stream} {
			if held := p.pool.heldWorkers(); held != 1 {
				t.Error(held, "workers are held")
			}
			call.report(Outcome{Result: Failure})
		}
		for _, name := range []string{"pay/a", "pay/b", "page"} {
			p.expectSeen(name, poolrules.Usage{})
		}
	})
}

func TestConcurrentRequestsLeaveNoCounts(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, names := newPatientPool(t, 12), []string{"pay/a", "pay/b", "page"}
		var callers sync.WaitGroup
		for range 8 {
			request := newRequest()
			for _, name := range append(names, names...) {
				service := &Service{agent: p.link, name: name}
				callers.Go(func() {
					for range 200 {
						_, _ = Do(request, service, func(context.Context) (any, error) { time.Sleep(time.Microsecond); return nil, nil })
					}
				})
			}
		}
		callers.Wait()
		for _, name := range names {
			p.expectSeen(name, poolrules.Usage{})
		}
	})
}

func TestServicePoolCountsEachCallOfARequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, request := newPatientPool(t, 8), newRequest()
		p.pool.setConnections("pay", 10)
		p.hold(context.Background(), "pay/b", 1).report(Outcome{Result: Success})
		last := p.hold(request, "pay/a", 7)
		result := p.wait(request, "pay/a")
		p.expectUse(7, 1)
		p.expectSeen("pay/a", poolrules.Usage{Total: 1, Own: 1, Endpoint: 1, Scoped: 1, Parallel: 6, HasPool: true})
		p.hold(newRequest(), "pay/b", 1).report(Outcome{Result: Success})
		if batch, _ := p.nextBatch(); !strings.Contains(string(batch), "pool\tpay/a\t8\toption\t0\t0\t7\t") {
			t.Errorf("sent %q", batch)
		}
		if last.report(Outcome{Result: Cancelled}); <-result != nil {
			t.Error("the call must get the free connection")
		}
	})
}
