package breakerd

// Decides when a repeatable call asks for its second attempt, and whose result the caller gets.

import (
	"context"
	"time"

	repeatrules "example.com/breakerd/internal/repeat"
)

// repeater is what differs between a choice and an HTTP request.
type repeater[T any] struct {
	// findPlace returns false if a second attempt has nowhere to go. Its choice, if any, is in flight.
	findPlace func(isLate bool) (*choice, bool)
	// attemptWith returns the attempt for that place, or nil if it cannot be made.
	attemptWith func(permit *permitState) *attempt[T]
}

// repeatableCall belongs to the caller's goroutine.
type repeatableCall[T any] struct {
	repeater[T]
	caller   context.Context
	service  *Service
	table    *instanceTable
	lateness *repeatrules.Lateness
	isProbe  bool

	running   context.Context // Ends with the call, even if the caller's context ends earlier.
	results   chan *attempt[T]
	decisions chan *secondAttempt
	due       time.Duration // The age of the first attempt at which the timer fires.
	timer     *time.Timer

	first, second *attempt[T]
	asked         *secondAttempt // The one that is being decided or has started, or nil.
}

// repeat runs the first attempt, and at most one more.
func repeat[T any](ctx context.Context, service *Service, first *attempt[T], how repeater[T]) (T, error) {
	table := service.agent.instancesOf(service)
	c := repeatableCall[T]{
		repeater: how, caller: ctx, service: service, table: table, lateness: table.sharedLateness(), isProbe: first.permit.isProbe(),
		results: make(chan *attempt[T]), decisions: make(chan *secondAttempt), first: first,
	}
	return c.run().deliver()
}

func (c *repeatableCall[T]) run() (chosen *attempt[T]) {
	running, stop := context.WithCancel(context.Background())
	defer stop()
	c.running = running
	c.first.start(c.results, running.Done())
	defer func() { c.finish(chosen) }()
	var late <-chan time.Time
	if c.due = c.lateness.LateAfter(); c.due > 0 {
		c.timer = time.NewTimer(c.due)
		defer c.timer.Stop()
		late = c.timer.C
	}
	for !c.first.isTaken || c.asked != nil && (c.second == nil || !c.second.isTaken) {
		select {
		case <-late:
			c.ask()
		case decided := <-c.decisions:
			c.follow(decided)
		case a := <-c.results:
			if a.isTaken = true; c.endsWith(a) {
				return a
			}
			c.ask()
		}
	}
	return c.first
}

func (c *repeatableCall[T]) endsWith(a *attempt[T]) bool {
	return !a.hasReturned || a.outcome.Result == Success || a == c.first && (!a.mayBeRepeated() || interruption(c.caller) != "")
}

// ask has a second attempt decided in another goroutine, so that the agent cannot delay the result of the first.
func (c *repeatableCall[T]) ask() {
	if c.asked != nil || !c.mayStartSecond() {
		return
	}
	s := &secondAttempt{asking: c.running, service: c.service, first: c.first.permit, lateness: c.lateness, isLate: !c.first.isTaken}
	if !s.isLate {
		s.failure = c.first.outcome
	}
	hasPlace := false
	if !happens(c.table.currentWeights().spread) {
		s.choice, hasPlace = c.findPlace(s.isLate)
	}
	if hasPlace {
		c.asked = s
		go s.decide(c.caller, c.decisions)
	} else if s.isLate {
		c.askAgain()
	}
}

func (c *repeatableCall[T]) mayStartSecond() bool {
	return !c.isProbe && !c.first.state.isFinal.Load() && interruption(c.caller) == ""
}

// askAgain follows a denial for lateness.
func (c *repeatableCall[T]) askAgain() {
	if c.first.isTaken {
		c.ask()
		return
	}
	age := now() - c.first.began
	for c.due <= age {
		c.due *= 2
	}
	c.timer.Reset(c.due - age)
}

func (c *repeatableCall[T]) follow(decided *secondAttempt) {
	if c.startSecond(decided); c.second == nil {
		if c.asked = nil; decided.isLate {
			c.askAgain()
		}
	}
}

func (c *repeatableCall[T]) startSecond(decided *secondAttempt) {
	defer func() {
		if c.second == nil {
			decided.undo()
		}
	}()
	if decided.permit != nil && c.mayStartSecond() {
		if c.second = c.attemptWith(decided.permit); c.second != nil {
			c.second.start(c.results, c.running.Done())
		}
	}
}

// finish drops the other attempt, and records the call. Nothing is chosen if the repeater has panicked.
func (c *repeatableCall[T]) finish(chosen *attempt[T]) {
	hasSucceeded := chosen != nil && chosen.outcome.Result == Success
	isSaved := hasSucceeded && chosen == c.second
	if hasSucceeded {
		c.lateness.RecordSuccess(chosen.outcome.took)
	}
	if isSaved && c.asked.isLate {
		c.lateness.Earn(repeatrules.CreditOfWin)
	}
	if chosen != c.first {
		c.first.drop(isSaved)
	} else if w := c.service.retryWatch(); w != nil && chosen.outcome.isFailure() {
		// A retry loop is known by its goroutine.
		w.noteFailure(chosen.outcome.mayEarnRetry() && w.tally.isQuick(chosen.outcome.took))
	}
	if c.second == nil {
		return
	}
	if chosen != c.second {
		c.second.drop(false)
	}
	if chosen != nil {
		// The policy's fallback must not replace a good result because the other attempt has failed.
		chosen.permit.observer.note(chosen.permit.service.name, chosen.outcome)
	}
	c.asked.report(isSaved)
}
