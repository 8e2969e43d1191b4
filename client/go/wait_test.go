package breakerd_test

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

var (
	oneSlot    = testkit.Policy{Permits: true, Slots: 1}
	forcedOpen = testkit.Policy{State: "forced_open"}
)

func startCall(ctx context.Context, service *breakerd.Service, work func()) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := breakerd.Do(ctx, service, func(context.Context) (any, error) { work(); return nil, nil })
		result <- err
	}()
	return result
}

func expectWaiters(t *testing.T, agent *testkit.Agent, calls int) {
	t.Helper()
	testkit.WaitFor(t, "the count of waiting calls", func() bool {
		counts := agent.Numbers("waiting", 3)
		return len(counts) > 0 && counts[len(counts)-1] == calls
	})
}

func sum(numbers []int) (total int) {
	for _, number := range numbers {
		total += number
	}
	return total
}

func TestWaitersKeepTheirOrderWhenTheFirstLeaves(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, forcedOpen)
		pay, order := client.WithWait(math.MaxInt64).Service("pay"), make(chan int, 3)
		ctx, cancel := context.WithCancel(context.Background())
		first := startCall(ctx, pay, t.Fail)
		expectWaiters(t, agent, 1)
		for number := range 3 {
			startCall(context.Background(), pay, func() { order <- number })
			expectWaiters(t, agent, number+2)
		}
		if cancel(); <-first != context.Canceled || <-startCall(context.Background(), pay.WithWait(0), t.Fail) == nil {
			t.Error("a cancelled call and one without a wait must end")
		}
		released := time.Now()
		agent.Set(oneSlot)
		if got := []int{<-order, <-order, <-order}; !slices.IsSorted(got) {
			t.Error(got)
		}
		testkit.ExpectResults(t, agent, client, "success success success")
		if agent.Reports()[0].Took > time.Since(released) || agent.Numbers("acquire", 3)[0] != 365*86_400e6 {
			t.Error(agent.Reports(), agent.Numbers("acquire", 3))
		}
		expectWaiters(t, agent, 0)
	})
}

func TestExpiredWaitIsOneRejection(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, oneSlot)
		defer testkit.Must(client.Service("pay").Acquire(context.Background())).Report(breakerd.Outcome{Result: breakerd.Success})
		var events atomic.Int64
		client.Listen(func(context.Context, breakerd.Event) { events.Add(1) })
		transport := &breakerd.Transport{Client: client.WithWait(50 * time.Millisecond), Base: http.NewFileTransport(http.Dir(t.TempDir()))}
		began := time.Now()
		_, err := statusFrom(&http.Client{Transport: transport}, "http://pay")
		var rejected *breakerd.RejectedError
		if !errors.As(err, &rejected) || rejected.RetryAfter >= time.Minute || time.Since(began) != 50*time.Millisecond {
			t.Fatal(err)
		}
		if client.Flush(); events.Load() != 1 || sum(agent.Numbers("waiting", 4)) != 1 || sum(agent.Numbers("used", 3)) != 0 {
			t.Error(events.Load(), agent.Numbers("waiting", 4), agent.Numbers("used", 3))
		}
	})
}

func TestExpiredWaitHidesPoolWait(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Holds: true})
		err := <-startCall(context.Background(), client.Service("pay").WithWait(20*time.Millisecond), t.Fail)
		var rejected *breakerd.RejectedError
		if client.Flush(); !errors.As(err, &rejected) || rejected.Code != "pool_full" || slices.Max(append(agent.Numbers("waiting", 4), 0)) > 0 {
			t.Error(err, agent.Numbers("waiting", 4))
		}
	})
}

func TestDeadlineOfWaiterIsNoTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, forcedOpen)
		pay := client.Service("pay").WithWait(time.Hour)
		long, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		go func() {
			_, _ = breakerd.Do(long, pay, func(ctx context.Context) (any, error) { <-ctx.Done(); return nil, ctx.Err() })
		}()
		expectWaiters(t, agent, 1)
		short, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		if err := <-startCall(short, pay, t.Fail); err != context.DeadlineExceeded || short.Err() == nil {
			t.Error(err)
		}
		agent.Set(oneSlot)
		testkit.ExpectResults(t, agent, client, "abandoned")
	})
}

func TestWaitersLeaveGraduallyWithoutAgent(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, forcedOpen)
		var made atomic.Int64
		for range 11 {
			startCall(context.Background(), client.Service("pay").WithWait(time.Hour), func() { made.Add(1) })
		}
		expectWaiters(t, agent, 11)
		lost := time.Now()
		agent.Stop()
		testkit.WaitFor(t, "all calls", func() bool { return made.Load() == 11 })
		if took := time.Since(lost); took < 340*time.Millisecond {
			t.Error(took)
		}
	})
}

func rejectionCode(err error) string {
	if rejected := new(breakerd.RejectedError); errors.As(err, &rejected) {
		return rejected.Code
	}
	return ""
}

func TestCloseRejectsAndReportsWaiters(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, oneSlot)
		pay := client.Service("pay").WithWait(time.Hour)
		holdPermit(t, pay)
		var results []<-chan error
		for range 50 {
			results = append(results, startCall(context.Background(), pay, t.Fail))
		}
		expectWaiters(t, agent, 50)
		client.Close()
		for _, result := range results {
			if err := <-result; rejectionCode(err) != "max_concurrent" {
				t.Error(err)
			}
		}
		if counted := sum(agent.Numbers("waiting", 4)); counted != 50 {
			t.Error(counted)
		}
	})
}

func TestInnerWaiterGetsTheOuterSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, oneSlot)
		pay, success := client.Service("pay").WithWait(time.Hour), breakerd.Outcome{Result: breakerd.Success}
		outer := testkit.Must(pay.Acquire(context.Background()))
		defer outer.Report(success)
		expectWaiters(t, agent, 0)
		borrower := testkit.Must(pay.Acquire(outer.Context()))
		startCall(outer.Context(), pay, func() {})
		expectWaiters(t, agent, 1)
		borrower.Report(success)
		testkit.ExpectResults(t, agent, client, "success success")
	})
}

func TestOuterSlotIsHeldLentAndReleasedInOrder(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		_, _ = breakerd.Do(context.Background(), client.Service("pay"), func(ctx context.Context) (any, error) {
			return nil, fail(ctx, client.Service("pay/a"), nil)
		})
		client.Flush()
		var verbs []string
		for _, line := range agent.Lines("acquire", "hold", "report", "release") {
			if line[0] == "acquire" && len(line) > 5 && line[5] == "permit" {
				verbs = append(verbs, "borrow")
			} else {
				verbs = append(verbs, line[0])
			}
		}
		if strings.Join(verbs, " ") != "acquire hold report borrow report release" {
			t.Error(verbs)
		}
	})
}

func TestJobRetriesFreelyAndFakeNeverWaits(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		fake.OpenBreaker("pay")
		for wait, want := range map[time.Duration]bool{-1: false, 3 * time.Second: false, time.Hour: true} {
			retries := breakerd.Retries{Service: fake.WithWait(wait).Service("pay")}
			rejection := <-startCall(context.Background(), retries.Service, t.Fail)
			if retries.Allows(context.Background(), errors.New("down")) != want || retries.Allows(context.Background(), rejection) {
				t.Error(wait)
			}
		}
	})
}
