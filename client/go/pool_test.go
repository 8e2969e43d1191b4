package breakerd

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	poolrules "example.com/breakerd/internal/pool"
	"example.com/breakerd/internal/testkit/virtual"
)

// testPool has four workers, of which one service gets three.
type testPool struct {
	*testing.T
	*link
}

func newTestPool(t *testing.T) testPool {
	p := testPool{t, &link{open: context.Background(), pool: pool{workers: 4, source: "option", isEnforced: true}, tallies: map[string]*tally{}}}
	p.receive(fields{"heartbeat", "8"})
	for _, name := range []string{"pay", "pay/a", "pay/b", "page"} {
		p.add(name)
	}
	return p
}

func (p testPool) add(name string) {
	p.tally(name).use.service.reserve = poolrules.Reserve{Samples: poolrules.SamplesMax}
	p.receive(strings.Split(strings.ReplaceAll(closedLine, "pay", name), "\t"))
}

func (p testPool) call(ctx context.Context, name string) (*permitState, error) {
	return (&Service{agent: p.link, name: name}).admit(ctx, nil)
}

func (p testPool) hold(ctx context.Context, name string, calls int) (last *permitState) {
	p.Helper()
	for range calls {
		var err error
		if last, err = p.call(ctx, name); err != nil {
			p.Fatal(err)
		}
	}
	return last
}

// wait returns once another call waits, or has its result.
func (p testPool) wait(ctx context.Context, name string) <-chan error {
	result := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	p.Cleanup(cancel)
	go func() {
		_, err := p.call(ctx, name)
		result <- err
	}()
	synctest.Wait()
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
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		p.hold(ctx, "pay", 3)
		p.expectRejection("pool_full", "slow calls hold 3 of 4 workers, and the rest are reserved")
		p.receive(fields{"limits", "pay", "shadow", "7"})
		p.hold(ctx, "pay", 1)
		p.receive(fields{"limits", "pay", "off", "7"})
		p.hold(ctx, "pay", 2)
		if batch, _ := p.nextBatch(); !strings.HasSuffix(string(batch), "pool\tpay\t4\toption\t0\t0\t6\t1\t1\t3000\t0\t0\n") {
			t.Errorf("sent %q", batch)
		}
		p.lose("killed")
		p.hold(ctx, "pay", 1)
		p.expectRejection("max_concurrent", "7 calls in flight (max_concurrent)")
		p.expectUse(7, 0)
	})
}

func TestJobWithoutDecisionOutwaitsShortSilence(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, result := newTestPool(t), make(chan error, 1)
		p.setProblem(notResponding)
		go func() {
			_, err := (&Service{agent: p.link, name: "new", wait: time.Minute}).admit(context.Background(), nil)
			result <- err
		}()
		for ; p.pool.permitWaiters.Load() == 0; time.Sleep(time.Millisecond) {
			if len(result) > 0 {
				t.Fatal("the job has not waited")
			}
		}
		if p.lose(notResponding); <-result != nil {
			t.Error("the job must be allowed without an agent")
		}
	})
}

func TestCallsWithoutWaitAreSentAfterClose(t *testing.T) {
	for pool, sizes := range map[string]struct{ workers, connections int64 }{"workers": {4, 0}, "connections": {100, 4}} {
		t.Run(pool, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				p, ctx := newTestPool(t), context.Background()
				p.open, p.stop = context.WithCancel(ctx)
				p.endWaits, p.pool.workers = p.stop, sizes.workers
				p.pool.setConnections("pay", sizes.connections)
				p.pool.services["pay"].reserve.Usual = time.Hour
				if sizes.connections > 0 { // A service's own pool is shared only once another name has answered.
					p.hold(ctx, "pay/a", 1).report(Outcome{Result: Success})
				}
				last := p.hold(ctx, "pay", 3)
				result := p.wait(ctx, "pay")
				p.expectUse(3, 1)
				p.lose("killed")
				p.close()
				last.report(Outcome{Result: Cancelled})
				if err := <-result; err != nil {
					t.Error(err)
				}
				p.expectUse(3, 0)
			})
		})
	}
}

func TestWaitingCallsLeaveTakeTurnsAndFanOut(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		p.pool.workers, p.pool.services["pay"].reserve.Usual = 16, time.Hour
		one, other := p.hold(ctx, "pay/a", 6), p.hold(ctx, "pay/b", 6)
		leaving, leave := context.WithCancel(ctx)
		left, first, third, second := p.wait(leaving, "pay/a"), p.wait(ctx, "pay/a"), p.wait(ctx, "pay/a"), p.wait(ctx, "pay/b")
		if leave(); <-left != context.Canceled || <-p.wait(leaving, "pay/a") != context.Canceled {
			t.Fatal("a cancelled call must return its context's error")
		}
		one.report(Outcome{Result: Cancelled})
		err := <-first
		other.report(Outcome{Result: Cancelled})
		err = errors.Join(err, <-second)
		for range 3 {
			p.wait(ctx, "pay/b")
		}
		p.expectUse(12, 4)
		p.hold(ctx, "pay/a", 1)
		p.expectUse(17, 0)
		if err = errors.Join(err, <-third); err != nil {
			t.Error(err)
		}
	})
}

func TestNewProcessAdoptsTheFirstLimits(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for line, want := range map[string]poolrules.Learned{
			"limits pay/b off 0 50 2000 7": {Samples: 50, Latency: 2 * time.Millisecond, ShortagePPM: 7},
			"limits pay/b off 0":           {},
		} {
			p, ctx := newTestPool(t), context.Background()
			r := &p.pool.services["pay"].reserve
			*r, p.tally("pay").use.mode = poolrules.Reserve{AgentDue: now() + time.Hour}, "off"
			p.hold(ctx, "pay", 3)
			p.wait(ctx, "pay")
			p.expectUse(3, 1)
			p.receive(strings.Fields(line))
			p.expectUse(4, 0)
			if p.receive(strings.Fields("limits pay off 0 99")); r.Learned() != want {
				t.Error(line, "gives", r.Learned())
			}
		}
	})
}

func TestFirstAnswerCountsInAnAmplePool(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newTestPool(t)
		p.pool.workers = 1000
		p.hold(context.Background(), "pay/a", timedMax+1).report(Outcome{Result: Success})
		if !p.tally("pay/a").use.hasAnswered {
			t.Error("the answer was not recorded")
		}
	})
}

func TestServiceCountsEachRequestOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		p.pool.workers = 1000
		expect := func(want int64) {
			t.Helper()
			if p.expectUse(want, 0); p.pool.services["pay"].held() != want {
				t.Fatal(p.pool.services["pay"].held(), "held, want", want)
			}
		}
		outer := p.hold(ctx, "pay/a", 1)
		between := p.hold(outer.context(), "page", 1)
		inner := p.hold(between.context(), "pay/b", 1)
		for _, each := range []*permitState{outer, between, inner} {
			expect(1)
			each.report(Outcome{Result: Success})
		}
		for i := range 2 * summedMax {
			name := "pay/" + strconv.Itoa(i)
			p.add(name)
			p.hold(p.hold(ctx, name, 1).context(), "pay/a", 1).report(Outcome{Result: Success})
		}
		expect(2 * summedMax)
	})
}

func TestServicesAreForgottenWithTheirNames(t *testing.T) {
	p := newTestPool(t)
	for i := range servicesMax + 100 {
		p.tally(strconv.Itoa(i) + "/a")
	}
	if len(p.pool.services) > servicesMax {
		t.Error(len(p.pool.services), "services")
	}
}

func TestNestedGuardsAndStreamsHoldNoFurtherWorker(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newTestPool(t)
		page := &Service{agent: p.link, name: "page"}
		p.tallyOf(page)
		stream, _ := Do(context.Background(), page, func(ctx context.Context) (*permitState, error) {
			p.hold(context.Background(), "pay", 2)
			p.hold(ctx, "pay", 1).report(Outcome{Result: Success})
			p.expectUse(3, 0)
			return p.hold(p.hold(ctx, "pay", 1).context(), "pay", 1), nil
		})
		p.expectUse(3, 0)
		stream.responded()
		p.expectUse(2, 0)
		stream.setWaiting(true)
		p.expectUse(3, 0)
		stream.report(Outcome{Result: Failure})
		p.expectUse(2, 0)
	})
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
		l := &link{options: Options{Workers: each.option}, logger: slog.New(slog.NewTextHandler(&log, nil))}
		if got, _ := l.poolSize(); got != each.want || log.Len() > 0 != each.isLogged {
			t.Error(each, "gives", got, log.String())
		}
	}
}

func TestWaitCoversTheReserve(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		var log bytes.Buffer
		p.logger = slog.New(slog.NewTextHandler(&log, nil))
		last, pay := p.hold(ctx, "pay", 3), &Service{agent: p.link, name: "pay"}
		_, err := pay.WithWait(20*time.Millisecond).admit(ctx, nil)
		if rejected, ok := err.(*RejectedError); !ok || rejected.Code != "pool_full" || p.tally("pay").use.report.rejected != 1 {
			t.Fatal(err)
		}
		p.pool.permitWaiters.Add(waitersMax)
		if _, err := pay.WithWait(time.Hour).admit(ctx, nil); !isRejection(err) {
			t.Fatal(err)
		}
		p.pool.permitWaiters.Add(-waitersMax)
		time.AfterFunc(20*time.Millisecond, func() { last.report(Outcome{Result: Cancelled}) })
		if _, err := pay.WithWait(time.Minute).admit(ctx, nil); err != nil || strings.Count(log.String(), "hold 4 of 4 workers") != 1 {
			t.Fatal(err, log.String())
		}
		p.expectUse(3, 0)
	})
}

// fillServicePool gives pay/a its share of ten connections, and returns one of those calls and the result of a further one.
func (p testPool) fillServicePool(ctx context.Context) (*permitState, <-chan error) {
	p.pool.workers, p.pool.isEnforced = workersDefault, false
	(&Service{agent: p.link, name: "pay"}).WithPool(10)
	p.hold(ctx, "pay/b", 1).report(Outcome{Result: Success})
	return p.hold(ctx, "pay/a", 7), p.wait(ctx, "pay/a")
}

func TestLockedNameIsRejectedWhileAnotherAnswers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		_, result := p.fillServicePool(ctx)
		for began := time.Now(); len(result) == 0 && time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
			p.hold(ctx, "pay/b", 1).report(Outcome{Result: Success})
		}
		if err := <-result; err == nil || !strings.Contains(err.Error(), "slow calls hold 7 of 10 connections") {
			t.Error(err)
		}
		if batch, _ := p.nextBatch(); !strings.HasSuffix(string(batch), "\t0\t10\n") {
			t.Errorf("sent %q", batch)
		}
	})
}

func TestRestartThatThePoolRidesOutLosesNoCall(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, ctx := newTestPool(t), context.Background()
		first, result := p.fillServicePool(ctx)
		other := p.hold(ctx, "pay/b", 1)
		select {
		case err := <-result:
			t.Fatal("the call must wait, but got", err)
		case <-time.After(time.Second):
		}
		other.report(Outcome{Result: Success})
		p.hold(ctx, "pay/b", 1).report(Outcome{Result: Success})
		first.report(Outcome{Result: Success})
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestStalledStreamHoldsAWorkerButNoSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newTestPool(t)
		p.receive(fields{"limits", "pay", "enforce", "1"})
		stream := beginStreamCall(p.hold(context.Background(), "pay", 1), nil)
		stream.postpone(false, false)
		p.expectUse(0, 0)
		stream.setInFlight(true)
		p.expectUse(1, 0)
		if err := (&worker{use: &p.tallies["pay"].use}).checkLimit(p.tallies["pay"]); err != nil {
			t.Error(err)
		}
	})
}
