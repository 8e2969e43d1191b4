package breakerd

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

const closedLine = "decision\tpay\td1\t1000000\t\t1\tnone\t0\tpay\tclosed"

// unconnected returns a link whose lines the test carries.
func unconnected() (*link, *Service) {
	l := &link{pool: pool{workers: workersDefault}, tallies: map[string]*tally{}}
	service := &Service{agent: l, name: "pay"}
	l.tallyOf(service)
	return l, service
}

func TestSuccessesAreCountedWhileDecisionsChange(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, pay := unconnected()
		l.receive(strings.Split(closedLine, "\t"))
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for call := range 5_000 {
					if _, _ = Do(context.Background(), pay, func(context.Context) (int, error) { return 0, nil }); call%7 == 0 {
						l.receive(strings.Split(closedLine, "\t"))
					}
				}
			})
		}
		callers.Wait()
		_, _ = Do(context.Background(), pay, func(context.Context) (int, error) { return 0, io.EOF })
		batch, outcomes := l.nextBatch()
		lines := strings.Split(string(batch), "\n")
		if outcomes != 20_001 || !strings.HasPrefix(lines[0], "used\tpay\t20001\t0\t0\t") || !strings.HasPrefix(lines[len(lines)-2], "report") {
			t.Error(outcomes, "outcomes in", lines)
		}
	})
}

func TestFirstCallAfterRetryHintAsksAgent(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, pay := unconnected()
		l.problem = notResponding
		l.receive(strings.Split("decision pay d1 0  0 none 0 pay open failure_rate own 120000000 down", " "))
		for minutes, code := range []string{"failure_rate", "failure_rate", "unconfirmed", "failure_rate"} {
			_, err := Do(context.Background(), pay, func(context.Context) (int, error) { return 0, nil })
			left := time.Duration(max(2-minutes, 0)) * time.Minute
			var rejected *RejectedError
			if !errors.As(err, &rejected) || rejected.Code != code || rejected.RetryAfter != left {
				t.Fatalf("after %d minutes: %#v", minutes, err)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestHeartbeatRenewsASubscriptionOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, _ := unconnected()
		(&Client{agent: l}).Listen(func(context.Context, Event) {})
		for _, want := range []string{"watch\tpay\n", ""} {
			l.receive(fields{"heartbeat", "8"})
			if batch, _ := l.nextBatch(); string(batch) != want {
				t.Errorf("sent %q, want %q", batch, want)
			}
		}
	})
}

func TestOverdueLocalProbeStillCounts(t *testing.T) {
	c := newCircuit(LocalBreaker{Failures: 1, Wait: time.Second})
	var early, overdue, next terms
	success := ended{Result: Success}
	_ = c.admit(0, "pay", &early)
	c.record(0, &early, ended{Result: Failure})
	if c.admit(time.Second-1, "pay", &next) == nil || c.admit(time.Second, "pay", &overdue) != nil {
		t.Fatal("the probe must follow the wait")
	}
	c.record(time.Second, &early, success)
	if c.admit(2*time.Second-1, "pay", &next) == nil || c.admit(2*time.Second, "pay", &next) != nil {
		t.Fatal("the next probe must follow another wait")
	}
	if c.record(2*time.Second, &overdue, success); c.state != StateClosed {
		t.Error("it is", c.state)
	}
}

func TestOneFailedLocalProbeReopensForAFullWait(t *testing.T) {
	c := newCircuit(LocalBreaker{Failures: 2, Wait: time.Minute})
	var call terms
	for _, at := range []time.Duration{0, 0, time.Minute} {
		if err := c.admit(at, "pay", &call); err != nil {
			t.Fatal(err)
		}
		c.record(at*3/2, &call, ended{Result: Failure})
	}
	if before, after := c.stateAt(150*time.Second-1), c.stateAt(150*time.Second); before != StateOpen || after != StateHalfOpen {
		t.Error(before, after)
	}
}

func TestLocalBreakerExcusesFullPoolWhileServiceAnswers(t *testing.T) {
	c := newCircuit(LocalBreaker{Failures: 1, Wait: time.Second})
	var call terms
	_ = c.admit(0, "pay", &call)
	c.record(10, &call, ended{Result: Success})
	for index, want := range []State{StateClosed, StateOpen} {
		if c.record(time.Duration(11+10*index), &call, ended{Outcome: outcomeOfCode(poolTimeout), took: 5}); c.state != want {
			t.Error(index, c.state)
		}
	}
}

func TestOnlySuccessiveEarlyBreaksAreStrikes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var streams eventStreams
		for index, row := range []struct {
			age, silence time.Duration
			want         int64
		}{{6 * time.Second, 0, 0}, {3 * time.Second, 3 * time.Second, 0}, {0, 0, 1}, {time.Second, 0, 1}, {0, 0, 2}} {
			time.Sleep(time.Millisecond) // Only a stream that began after the last strike counts.
			(&streamWatch{streams: &streams, began: now() - row.age, lastData: now() - row.silence}).end(streamBroken)
			if got := streams.strikes.count.Load(); got != row.want {
				t.Error(index, got)
			}
		}
	})
}

func FuzzLinesKeepTheCacheWithinItsRule(f *testing.F) {
	f.Add("heartbeat\t8\nfallback\tpay\tcached_response\t1000\t2\t64\t\n" + closedLine + "\nforget\tpay\nfallback\tpay\toff")
	f.Fuzz(func(t *testing.T, text string) {
		l, pay := unconnected()
		store := l.fallbacks(pay)
		for line := range strings.SplitSeq(text, "\n") {
			store.replace(cacheKey{key: line}, &cacheEntry{key: cacheKey{key: line}, bytes: int64(len(line))}, now())
			l.receive(strings.Split(line, "\t"))
			if store.bytes > max(store.rule.bytesMax, 0) || int64(len(store.entries)) > max(store.rule.entriesMax, 0) {
				t.Fatal(len(store.entries), "entries of", store.bytes, "bytes under", store.rule)
			}
		}
	})
}

func TestWaiterCutsTheBackoffShort(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l := &link{}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		time.AfterFunc(2*pauseMin, func() { l.pool.permitWaiters.Add(1) })
		if l.backOff(ctx, time.Hour); ctx.Err() != nil || l.pool.permitWaiters.Load() == 0 {
			t.Error("the backoff must last until a call waits")
		}
	})
}
