package breakerd

import (
	"context"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

// following returns a service that has had a decision, on a link without a connection.
func following(state State) *tally {
	l := &link{options: Options{LocalBreaker: &LocalBreaker{1, 200 * time.Millisecond}}, tallies: map[string]*tally{}}
	pay := l.tally("pay")
	pay.follow(&decision{rejection: RejectedError{State: string(state)}})
	return pay
}

func TestLocalBreakerTakesOverAnOutage(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for last, want := range map[State]State{
			StateOpen: StateHalfOpen, StateHalfOpen: StateHalfOpen, StateRamping: StateClosed, StateForcedOpen: StateClosed,
		} {
			pay := following(last)
			pay.link.lose("killed")
			got := pay.state()
			if call, err := pay.undecidedTerms(); got != want || err != nil || call.isProbe() != (want == StateHalfOpen) {
				t.Error(last, "became", got, call, err)
			}
		}
	})
}

func TestIdleLocalBreakerBecomesHalfOpen(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		pay, changes := following(StateClosed), make(chan State, 2)
		(&Client{agent: pay.link}).Listen(func(_ context.Context, event Event) { changes <- event.To })
		pay.link.lose("killed")
		call, _ := pay.undecidedTerms()
		pay.report(call, ended{Result: Failure})
		for last := StateClosed; last != StateHalfOpen; {
			select {
			case last = <-changes:
			case <-time.After(time.Minute):
				t.Fatal("it stays", last)
			}
		}
	})
}

func TestIdleServiceIsFollowedUnlessClosed(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, state := range []State{StateClosed, StateOpen, StateHalfOpen, StateRamping} {
			pay := following(state)
			pay.follow(nil)
			pay.status.lastUsed -= watchTime
			if pay.link.subscribe(pay); pay.status.isWatchSent == (state == StateClosed) {
				t.Errorf("%s sends %q", state, pay.link.unsent)
			}
		}
	})
}
