package breakerd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

const equalWeights = "weights api 0 0 0\n"

type chooser func(context.Context, *breakerd.Service, []string, func(context.Context, string) (string, error)) (string, error)

// choices makes calls among instances with one letter each, and returns those chosen, with "-" for a rejection.
func choices(ctx context.Context, choose chooser, service *breakerd.Service, instances, bad string, calls int) string {
	var chosen strings.Builder
	for range calls {
		instance, _ := choose(ctx, service, strings.Split(instances, ""), func(_ context.Context, instance string) (string, error) {
			if strings.Contains(bad, instance) {
				return instance, io.EOF
			}
			return instance, nil
		})
		if chosen.WriteString(instance); instance == "" {
			chosen.WriteString("-")
		}
	}
	return chosen.String()
}

func anyOf(service *breakerd.Service, instances, bad string, calls int) string {
	return choices(context.Background(), breakerd.Choose, service, instances, bad, calls)
}

func firstOf(service *breakerd.Service, instances, bad string, calls int) string {
	return choices(context.Background(), breakerd.ChooseInOrder, service, instances, bad, calls)
}

// duringCallTo runs work inside a call to one instance.
func duringCallTo(service *breakerd.Service, instance string, work func(context.Context) error) {
	_, _ = breakerd.Choose(context.Background(), service, []string{instance}, func(ctx context.Context, _ string) (any, error) {
		return nil, work(ctx)
	})
}

func weighted(t *testing.T, weights string) (*testkit.Agent, *breakerd.Client, *breakerd.Service) {
	agent, client := testkit.Connect(t, testkit.Policy{Weights: weights})
	return agent, client, client.Service("api")
}

func linesOf(agent *testkit.Agent, client *breakerd.Client, verbs ...string) string {
	client.Flush()
	return fmt.Sprint(agent.Lines(verbs...))
}

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSharesFollowWeights(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for weights, want := range map[string][3]int{
			equalWeights:                                                       {33, 33, 33},
			"weight api a 0 0 1\n" + equalWeights:                              {0, 50, 50},
			"weight api a 300000 0 0\n" + equalWeights:                         {10, 45, 45},
			"weight api a 1 1 0\nweight api b 0 0 1\nweights api 0 0 500000\n": {25, 0, 75},
			"weight api a 10 1 0\nweight api b 30 1 0\nweight api c 60 1 0\n" + equalWeights: {10, 30, 60},
		} {
			_, _, api := weighted(t, weights)
			chosen := anyOf(api, "abc", "", 5000)
			for index, share := range want {
				if got := strings.Count(chosen, "abc"[index:index+1]); got < (share-5)*50 || got > min(share+5, 2*share)*50 {
					t.Errorf("%q: instance %d got %d calls, want %d %%", weights, index, got, share)
				}
			}
		}
	})
}

func TestInstanceThatIsOutIsTheLastResortExceptInOrder(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, _, api := weighted(t, "weight api z 0 0 1\nout api a\nout api z\n"+equalWeights)
		expectText(t, anyOf(api, "ab", "", 50), strings.Repeat("b", 50))
		expectText(t, anyOf(api, "za", "", 10)+firstOf(api, "ab", "", 10), strings.Repeat("a", 20))
	})
}

func TestOneChoiceTestsInstanceThatIsOut(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, weights := range []string{equalWeights, "weights api 1 0 0\n"} {
			agent, client, api := weighted(t, "weight api c 1 1 0\nout api a\ntest api a\ntest api c\n"+weights)
			expectText(t, firstOf(api, "ba", "", 1)+anyOf(api, "bca", "", 1)+anyOf(api, "ba", "", 3), "babbb")
			expectText(t, linesOf(agent, client, "testing"), "[[testing api a]]")
		}
	})
}

func TestRetryOrRejectedChoiceLeavesTheTest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const weights = "out api a\ntest api a\n" + equalWeights
		agent, client, api := weighted(t, weights)
		expectText(t, anyOf(api, "c", "c", 1)+anyOf(api, "abc", "", 1), "cb")
		agent.Set(testkit.Policy{Weights: weights, State: "forced_open"})
		client.Flush()
		expectText(t, anyOf(api, "ab", "", 1)+linesOf(agent, client, "testing"), "-[]")
		agent.Set(testkit.Policy{Weights: weights})
		client.Flush()
		expectText(t, anyOf(api, "ab", "", 2), "ab")
	})
}

func TestOnlyUnorderedChoicesAvoidLoad(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, _, api := weighted(t, equalWeights)
		duringCallTo(api, "a", func(context.Context) error {
			expectText(t, anyOf(api, "ab", "", 20)+firstOf(api, "ab", "", 2), strings.Repeat("b", 20)+"aa")
			return nil
		})
	})
}

func TestChoiceThatPicksAgainDoesNotCountItselfAsLoad(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client, api := weighted(t, equalWeights)
		pickTwice := func(weights string, choose func() string) string {
			agent.Set(testkit.Policy{Weights: weights, Permits: true, Holds: true})
			client.Flush()
			waits, chosen := agent.Waits(), make(chan string)
			go func() { chosen <- choose() }()
			testkit.WaitFor(t, "the first pick", func() bool { return agent.Waits() > waits })
			client.Flush() // Its answer renews the weights.
			agent.Set(testkit.Policy{Weights: weights, Permits: true})
			return <-chosen
		}
		expectText(t, pickTwice("weight api f 1000000 1 0\n"+equalWeights, func() string { return firstOf(api, "fb", "", 1) }), "f")
		duringCallTo(api, "a", func(context.Context) error {
			for range 20 {
				expectText(t, pickTwice(equalWeights, func() string { return anyOf(api, "ab", "", 1) }), "b")
			}
			return nil
		})
	})
}

func TestOrderedChoiceLeavesOnlyFailingInstances(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, _, api := weighted(t, "weight api s 1 0 0\nweight api f 1000000 1 0\nweight api o 0 0 1\nweights api 0 0 1000000\n")
		expectText(t, firstOf(api, "osb", "s", 7)+firstOf(api, "fb", "", 1), "sssssssf")
		duringCallTo(api, "f", func(context.Context) error {
			expectText(t, firstOf(api, "fb", "", 1)+firstOf(api, "of", "", 1), "bf")
			return nil
		})
	})
}

func TestRetryPrefersAnotherInstance(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, _, api := weighted(t, "weight api s 1 0 0\n"+equalWeights)
		caller := t.Context()
		for range 20 {
			failed := choices(caller, breakerd.Choose, api, "a", "a", 1)
			expectText(t, failed+anyOf(api, "ab", "", 1)+choices(caller, breakerd.Choose, api, "ab", "", 1), "abb")
		}
		expectText(t, anyOf(api, "as", "a", 2), "aa")
	})
}

func TestSpreadCallsDoNotAvoidAFailedInstance(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, _, api := weighted(t, "weights api 0 0 1000000\n")
		if chosen := anyOf(api, "ab", "a", 200); !strings.Contains(chosen, "aa") {
			t.Errorf("no failed call was followed by another to its instance: %s", chosen)
		}
	})
}

func TestInstanceIsReportedBeforeItsService(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client, api := weighted(t, equalWeights)
		duringCallTo(api, "https://user:secret@a/?token", func(context.Context) error { return io.EOF })
		client.Flush()
		duringCallTo(api, "b", func(ctx context.Context) error {
			_ = fail(ctx, api, io.EOF)
			client.Flush()
			return nil
		})
		duringCallTo(api, "c", func(context.Context) error { return context.Canceled })
		client.Flush()
		var got []string
		for _, line := range agent.Lines("chosen", "report") {
			if line[0] == "chosen" {
				got = append(got, line[2]+":"+line[5])
			} else if line[3] == "failure" {
				got = append(got, line[1])
			}
		}
		expectText(t, strings.Join(got, " "), "a:failure api b:failure api")
	})
}

func TestConcurrentChoicesCountOnceWithoutAsking(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client, api := weighted(t, equalWeights)
		anyOf(api, "ab", "", 1)
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() { anyOf(api, "abc", "", 500) })
		}
		callers.Wait()
		client.Flush()
		got := fmt.Sprint(sum(agent.Numbers("chosen", 3)), len(agent.Reports()), len(agent.Lines("acquire")), slices.Compact(agent.Numbers("choosing", 2)))
		expectText(t, got, "2001 2001 1 [2 3]")
	})
}

func TestHangingCallIsOverdueOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client, api := weighted(t, "weights api 0 5000 0\n")
		duringCallTo(api, "a", func(context.Context) error {
			duringCallTo(api, "b", func(context.Context) error {
				testkit.WaitFor(t, "both reports", func() bool { return len(agent.Lines("overdue")) >= 2 })
				return nil
			})
			return nil
		})
		client.Flush()
		expectText(t, fmt.Sprint(agent.Lines("overdue"), agent.Numbers("chosen", 4)), "[[overdue api a 1] [overdue api b 1]] [1 1]")
	})
}

func TestRejectingInstancesAreSkippedSilently(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Weights: "weights api 1 0 0\n", ForcedOpen: []string{"api/a", "api/b"}})
		api, rejections := client.Service("api"), 0
		client.Listen(func(context.Context, breakerd.Event) { rejections++ })
		expectText(t, firstOf(api, "abc", "", 1)+anyOf(api.WithWait(time.Hour), "abc", "", 3)+anyOf(api, "ab", "", 1), "cccc-")
		testkit.ExpectResults(t, agent, client, "success success success success")
		if lines := agent.Lines("choosing", "chosen"); rejections != 1 || len(lines) == 0 {
			t.Error(rejections, lines)
		}
	})
}

func TestWaitingChoiceTakesAnyInstanceThatReturns(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const aIsOpen = "weight api a 0 0 1\n" + equalWeights
		agent, client := testkit.Connect(t, testkit.Policy{Weights: "weight api b 0 0 1\n" + aIsOpen, ForcedOpen: []string{"api/a", "api/b"}})
		chosen := make(chan string)
		go func() { chosen <- firstOf(client.Service("api").WithWait(time.Minute), "ab", "", 1) }()
		expectWaiters(t, agent, 1)
		agent.Set(testkit.Policy{Weights: aIsOpen, ForcedOpen: []string{"api/a"}})
		client.Flush()
		expectText(t, <-chosen, "b")
	})
}

func TestDeadInstanceDoesNotOpenLocalBreaker(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		client := breakerd.New(breakerd.Options{
			Socket: testkit.NewAgent(t, testkit.Policy{}).Socket, LocalBreaker: &breakerd.LocalBreaker{Failures: 2, Wait: time.Hour},
		})
		defer client.Close()
		api := client.Service("api")
		expectText(t, firstOf(api, "ab", "a", 7)+anyOf(api, "ab", "a", 3), "aaaaabbbbb")
		if got := anyOf(api, "cd", "cd", 4); got != "cdc-" && got != "dcd-" {
			t.Error(got)
		}
	})
}

func TestFakeChooses(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		api := fake.Service("api")
		fake.OpenBreaker("api/a")
		fake.OpenAfter("api/b", 2)
		expectText(t, firstOf(api, "abc", "b", 3)+anyOf(api, "ab", "", 1), "bbc-")
		_, _ = breakerd.Do(context.Background(), api, func(ctx context.Context) (any, error) {
			expectText(t, choices(ctx, breakerd.Choose, api, "ac", "", 1)+choices(ctx, breakerd.Choose, api, "a", "", 1), "c-")
			return nil, nil
		})
		fake.OpenBreaker("api")
		expectText(t, fmt.Sprint(anyOf(api, "cd", "", 1), fake.Rejections("api"), len(fake.Outcomes("api"))), "-1 2")
		if _, err := breakerd.Choose[int](context.Background(), api, nil, nil); !errors.Is(err, breakerd.ErrNoInstances) {
			t.Error(err)
		}
	})
}
