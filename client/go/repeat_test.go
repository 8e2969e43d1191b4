package breakerd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

type step = func(context.Context) (string, error)

func answers(text string, err error) step {
	return func(context.Context) (string, error) { return text, err }
}

var aFails, bAnswers = answers("a", io.EOF), answers("b", nil)

func hangsUntilCancelled(ctx context.Context) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

// either runs the function of the instance "a" or "b".
func either[T any](ctx context.Context, api *breakerd.Service, a, b func(context.Context) (T, error)) (T, error) {
	return breakerd.ChooseInOrder(ctx, api, []string{"a", "b"}, func(ctx context.Context, instance string) (T, error) {
		if instance == "a" {
			return a(ctx)
		}
		return b(ctx)
	})
}

func resultOf(api *breakerd.Service, a, b step) string {
	text, _ := either(context.Background(), api, a, b)
	return text
}

// repeating is a repeatable service with a closed breaker.
type repeating struct {
	t      *testing.T
	agent  *testkit.Agent
	client *breakerd.Client
	api    *breakerd.Service
	warmed int
}

func closedPolicy() testkit.Policy {
	return testkit.Policy{State: "closed", MayRetry: true, Weights: equalWeights}
}

func newRepeating(t *testing.T, changes ...func(*testkit.Policy)) *repeating {
	policy := closedPolicy()
	for _, change := range changes {
		change(&policy)
	}
	agent, client := testkit.Connect(t, policy)
	return &repeating{t: t, agent: agent, client: client, api: client.Service("api").Repeatable()}
}

// warm lets calls be late.
func (r *repeating) warm() *repeating {
	r.warmed = len(anyOf(r.api, "w", "", 10))
	return r
}

// expect compares the sorted results of the calls, and the reports of second attempts.
func (r *repeating) expect(results, repeated string) {
	r.t.Helper()
	testkit.WaitFor(r.t, "all calls to end", func() bool { return r.client.Flush() && r.agent.InFlight() == 0 })
	got := strings.Fields(r.agent.Results())[r.warmed:]
	slices.Sort(got)
	expectText(r.t, strings.Join(got, " "), results)
	expectText(r.t, r.lines("repeated"), repeated)
}

// lines leaves out the service, the fields after an outcome, and the calls of warm.
func (r *repeating) lines(verb string) string {
	r.client.Flush()
	var lines []string
	for _, line := range r.agent.Lines(verb) {
		if line[2] != "w" {
			lines = append(lines, strings.Join(line[2:min(len(line), 6)], " "))
		}
	}
	return strings.Join(lines, ", ")
}

func TestRepeatFollowsFailureOnlyWithOption(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t, func(p *testkit.Policy) { p.Weights = "weight api f 1000000 1 0\nweight api o 0 0 1\n" + equalWeights })
		expectText(t, firstOf(r.client.Service("api"), "ab", "a", 1)+firstOf(r.api, "aafo", "a", 1), "aa")
		expectText(t, firstOf(r.api, "aafobc", "a", 1)+firstOf(r.api, "abc", "ab", 1), "ba")
		r.expect(strings.Repeat("failure ", 5)+"success", "failed 1, failed 0")
		expectText(t, anyOf(r.api, "ab", "a", 8), "bbbbbbbb")
	})
}

func TestRepeatLeavesFinalAnswers(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t)
		later := breakerd.WithOutcome(io.EOF, breakerd.Outcome{Result: breakerd.Failure, RetryAfter: time.Second})
		for _, err := range []error{nil, statusError(404), statusError(429), later, &breakerd.RejectedError{}, context.Canceled} {
			expectText(t, resultOf(r.api, answers("a", err), bAnswers), "a")
		}
		resultOf(r.api, func(ctx context.Context) (string, error) {
			return "", errors.New(fail(ctx, r.api, statusError(429)).Error())
		}, bAnswers)
		unavailable := func(context.Context) (*http.Response, error) {
			return &http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {"0"}}}, nil
		}
		_, _ = either(context.Background(), r.api, unavailable, unavailable)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		_, _ = either(ctx, r.api, hangsUntilCancelled, bAnswers)
		expectText(t, r.lines("repeated"), "")
	})
}

func TestRepeatGivesEachAttemptThePolicysTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t, func(p *testkit.Policy) { p.Timeout = 10 * time.Millisecond })
		resultOf(r.api, hangsUntilCancelled, hangsUntilCancelled)
		r.expect("timeout timeout", "failed 0")
	})
}

type closable struct {
	ctx      context.Context
	isClosed atomic.Bool
}

func (c *closable) Close() { c.isClosed.Store(true) }

func TestRepeatOvertakesLateAttempt(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t).warm()
		caller, cancel := context.WithCancel(context.Background())
		loser, resume := &closable{}, make(chan struct{})
		winner, _ := either(caller, r.api, func(ctx context.Context) (*closable, error) {
			<-ctx.Done()
			<-resume
			return loser, nil
		}, func(ctx context.Context) (*closable, error) { return &closable{ctx: ctx}, nil })
		r.expect("cancelled success", "late 1")
		close(resume)
		testkit.WaitFor(t, "the loser to be closed", loser.isClosed.Load)
		if r.lines("overdue") != "a 1" || !strings.Contains(r.lines("chosen"), "a 1 1 cancelled") {
			t.Error(r.agent.Lines("overdue", "chosen"))
		}
		if winner.isClosed.Load() || winner.ctx.Err() != nil {
			t.Error("the winner is not usable")
		}
		cancel()
		<-winner.ctx.Done()
	})
}

// outrun lets the first attempt answer once the second has begun, or after a wait.
func outrun(api *breakerd.Service, wait time.Duration) string {
	begun := make(chan struct{})
	return resultOf(api, func(context.Context) (string, error) {
		select {
		case <-begun:
		case <-time.After(wait):
		}
		return "a", nil
	}, func(ctx context.Context) (string, error) { close(begun); return hangsUntilCancelled(ctx) })
}

func TestRepeatForLatenessStopsUnlessItWins(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t).warm()
		for range 4 {
			expectText(t, outrun(r.api, time.Minute), "a")
		}
		expectText(t, resultOf(r.api, hangsUntilCancelled, bAnswers), "b")
		for range 3 {
			outrun(r.api, time.Minute)
		}
		outrun(r.api, 100*time.Millisecond)
		expectText(t, r.lines("repeated"), "late 0, late 0, late 0, late 0, late 1, late 0, late 0, late 0")
		expectText(t, fmt.Sprint(strings.Count(r.lines("chosen"), "b ")), "1")
	})
}

func TestRepeatNeverFindsTrialLate(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t, func(p *testkit.Policy) { p.Weights = "weight api a 1000000 1 0\n" + equalWeights })
		r.warmed = len(anyOf(r.api, "ww", "", 10)) // A longer list would renew the weights during the trial's pick.
		slow := func(context.Context) (string, error) { time.Sleep(200 * time.Millisecond); return "a", nil }
		expectText(t, resultOf(r.api, slow, bAnswers), "a")
		expectText(t, resultOf(r.api, aFails, bAnswers), "b")
		r.expect("failure success success", "failed 1")
	})
}

func TestRepeatCancelsLoserThroughOtherGuards(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, hasInnerGuard := range []bool{false, true} {
			r, begun := newRepeating(t).warm(), make(chan struct{})
			hang := func(ctx context.Context) (string, error) { close(begun); return hangsUntilCancelled(ctx) }
			_, _ = breakerd.Do(context.Background(), r.api, func(ctx context.Context) (string, error) {
				return either(ctx, r.api, func(ctx context.Context) (string, error) {
					if hasInnerGuard {
						return breakerd.Do(ctx, r.api, hang)
					}
					return hang(ctx)
				}, func(context.Context) (string, error) { <-begun; return "b", nil })
			})
			r.expect("cancelled success", "late 1")
		}
	})
}

func TestRepeatOutwaitsFailureOfEitherAttempt(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, healthy := range []string{"a", "b"} {
			fake, begun := breakerd.NewFake(), make(chan struct{})
			api := fake.Service("api").Repeatable()
			fake.DefaultValue("api", `"default"`)
			anyOf(api, "w", "", 10)
			answer, _ := breakerd.DoWithPolicy(context.Background(), api, breakerd.Fallback[string]{}, func(ctx context.Context) (string, error) {
				return breakerd.ChooseInOrder(ctx, api, []string{"a", "b"}, func(ctx context.Context, instance string) (string, error) {
					if instance != healthy {
						<-begun
						return "", io.EOF
					}
					close(begun)
					testkit.WaitFor(t, "the failure", func() bool { return len(fake.Outcomes("api")) > 10 })
					return instance, ctx.Err()
				})
			})
			expectText(t, answer.Value, healthy)
			expectText(t, results(fake, "api"), strings.Repeat("success ", 10)+"failure success ")
		}
	})
}

func TestRepeatSpendsRetryBudgetAlsoInJobs(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t)
		firstOf(r.api.WithWait(time.Hour), "ab", "ab", 30)
		expectText(t, fmt.Sprint(strings.Count(r.lines("repeated"), "failed")), "12")
	})
}

func TestRepeatEarnsAttemptsForQuickFailures(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		expectText(t, firstOf(newRepeating(t).api, "ab", "a", 14), strings.Repeat("b", 14))
	})
}

func TestRepeatIsDeniedInOverload(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, change := range []func(*testkit.Policy){
			func(p *testkit.Policy) { p.State = "ramping" },
			func(p *testkit.Policy) { p.MayRetry = false },
			func(p *testkit.Policy) { p.Weights = "weights api 0 0 1000000\n" },
		} {
			expectText(t, resultOf(newRepeating(t, change).api, aFails, bAnswers), "a")
		}
		r := newRepeating(t, func(p *testkit.Policy) { p.State, p.MayRetry = "half_open", false })
		expectText(t, resultOf(r.api, func(ctx context.Context) (string, error) {
			r.agent.Set(closedPolicy())
			r.client.Flush()
			return aFails(ctx)
		}, bAnswers), "a")
		outrun(r.warm().api.WithPool(1), 50*time.Millisecond)
		expectText(t, r.lines("repeated"), "")
	})
}

func TestRepeatAsksAgainAfterSilentRefusals(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r := newRepeating(t, func(p *testkit.Policy) { p.Slots = 1 }).warm()
		r.client.Listen(func(_ context.Context, event breakerd.Event) { t.Error(event) })
		expectText(t, resultOf(r.api, func(ctx context.Context) (string, error) {
			testkit.WaitFor(t, "more refusals than the credit covers", func() bool { return len(r.agent.Numbers("acquire", 3)) >= 5 })
			r.agent.Set(closedPolicy())
			return hangsUntilCancelled(ctx)
		}, bAnswers), "b")
		r.expect("cancelled success", "late 1")
		expectText(t, fmt.Sprint(sum(r.agent.Numbers("used", 3)), r.agent.Lines("waiting")), "0 []")
	})
}

func TestRepeatPassesNoWaitingCall(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		r, waited := newRepeating(t, func(p *testkit.Policy) { p.ForcedOpen = []string{"api/x"} }), make(chan error)
		ctx, cancel := context.WithCancel(context.Background())
		go func() { waited <- fail(ctx, r.client.Service("api/x").WithWait(time.Minute), nil) }()
		expectWaiters(t, r.agent, 1)
		expectText(t, resultOf(r.api, aFails, bAnswers), "a")
		cancel()
		if err := <-waited; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}

func agentless(t *testing.T) *breakerd.Service {
	silent := slog.New(slog.NewTextHandler(io.Discard, nil))
	client := breakerd.New(breakerd.Options{Socket: testkit.NewAgent(t, testkit.Policy{}).Socket, Logger: silent})
	t.Cleanup(client.Close)
	api := client.Service("api").Repeatable()
	anyOf(api, "w", "", 10)
	return api
}

func TestRepeatLearnsFrozenInstanceWithoutAgent(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		api := agentless(t)
		for range 5 {
			expectText(t, resultOf(api, hangsUntilCancelled, bAnswers), "b")
		}
		expectText(t, firstOf(api, "ab", "", 1), "b")
	})
}

func TestRepeatPassesOnPanicAndGoexit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		api := agentless(t)
		for want, quit := range map[any]step{
			io.EOF: func(context.Context) (string, error) { panic(io.EOF) },
			nil:    func(context.Context) (string, error) { runtime.Goexit(); return "", nil },
		} {
			for _, steps := range [][2]step{{quit, hangsUntilCancelled}, {aFails, quit}, {hangsUntilCancelled, quit}} {
				reason := make(chan any)
				go func() {
					defer func() { reason <- recover() }()
					t.Error("returned", resultOf(api, steps[0], steps[1]))
				}()
				if got := <-reason; got != want {
					t.Errorf("got %v, want %v", got, want)
				}
			}
		}
		expectText(t, resultOf(api, func(ctx context.Context) (string, error) { <-ctx.Done(); panic("too late") }, bAnswers), "b")
	})
}
