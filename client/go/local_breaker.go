package breakerd

import (
	"cmp"
	"fmt"
	"time"
)

// LocalBreaker configures the breakers that decide calls in this process while no agent answers.
type LocalBreaker struct {
	// Failures is how many consecutive failures or timeouts open a service's breaker. The default is 5.
	Failures int
	// Wait is how long an open breaker rejects calls before it allows one probe. The default is 5 s, and the maximum a
	// day.
	Wait time.Duration
}

func (b LocalBreaker) withDefaults() *LocalBreaker {
	return &LocalBreaker{cmp.Or(max(b.Failures, 0), 5), cmp.Or(min(max(b.Wait, 0), 24*time.Hour), 5*time.Second)}
}

// An abandoned call is a timeout after twice the last latency, within these bounds.
const hangMin, hangMax = 90 * time.Millisecond, time.Second

// probesMax is the widest fan-out that recovers.
const probesMax = 1024

// circuit is the state machine of one service's [LocalBreaker]. Its owner provides the lock and the time.
type circuit struct {
	settings      LocalBreaker
	state         State
	failures      int
	nextProbe     time.Duration
	probes, slots int
	hasRejected   bool // Since the latest probe began.
	isInherited   bool // The agent has found the outage, and no probe has succeeded since.
	// Each transition and each elapsed wait begins a generation. An overdue probe stays valid, so that a slow service recovers.
	generation, oldestValid int64
	latency, answered       time.Duration // Of the last answer.
}

func newCircuit(settings LocalBreaker) *circuit {
	c := &circuit{settings: settings}
	c.enter(StateClosed)
	return c
}

// follow prepares to take over from an agent with this state.
func (c *circuit) follow(agents State) {
	c.isInherited = agents == StateOpen || agents == StateHalfOpen
	c.restart()
}

// restart discards the local outcomes.
func (c *circuit) restart() {
	if c.isInherited {
		c.enter(StateHalfOpen)
	} else {
		c.enter(StateClosed)
	}
}

func (c *circuit) stateAt(now time.Duration) State {
	if c.state == StateOpen && now >= c.nextProbe {
		return StateHalfOpen
	}
	return c.state
}

// admit completes the terms of a call, or rejects it.
func (c *circuit) admit(now time.Duration, service string, into *terms) error {
	if c.state != StateClosed {
		if now >= c.nextProbe {
			c.state, c.probes, c.generation = StateHalfOpen, 0, c.generation+1
		}
		if c.hasRejected = c.state == StateOpen || c.probes >= c.slots; c.hasRejected {
			reason := fmt.Sprintf("the local breaker is open after %d failures in a row, and no agent answers", c.settings.Failures)
			if c.isInherited {
				reason = "the local breaker has taken over an open breaker, and no agent answers"
			}
			return &RejectedError{service, "open", "local_breaker", reason, "own", c.nextProbe - now, nil}
		}
		c.probes, c.nextProbe = c.probes+1, now+c.settings.Wait
	}
	into.mayRetry, into.localGeneration = c.state == StateClosed, c.generation
	return nil
}

func (c *circuit) isCurrent(terms *terms) bool {
	return terms.localGeneration >= c.oldestValid
}

func (c *circuit) record(now time.Duration, terms *terms, call ended) {
	switch isProbe := c.state == StateHalfOpen; {
	case !c.isCurrent(terms):
	case c.hasFailed(now, terms, call):
		if c.failures++; isProbe || c.failures >= c.settings.Failures {
			c.enter(StateOpen)
			c.nextProbe = now + c.settings.Wait
		}
	case call.Result == Success || call.Result == Ignored:
		c.latency, c.answered, c.failures = call.took, now, 0
		if isProbe {
			c.isInherited = false
			c.enter(StateClosed)
		}
	case isProbe && terms.localGeneration == c.generation:
		// The probe may have needed the rejected calls, as a fan-out does.
		if c.probes--; c.hasRejected {
			c.slots, c.hasRejected = min(2*c.slots, probesMax), false
		}
	}
}

func (c *circuit) hasFailed(now time.Duration, terms *terms, call ended) bool {
	switch call.Result {
	case Success:
		return terms.timeout > 0 && call.took > terms.timeout
	case Abandoned:
		hasAnsweredMeanwhile := now-c.answered < call.took
		return !hasAnsweredMeanwhile && call.took >= min(max(2*c.latency, hangMin), hangMax)
	case Timeout:
		return call.Kind != poolTimeout || now-c.answered >= call.took
	case Throttled:
		return c.state == StateHalfOpen
	default:
		return call.isFailure()
	}
}

func (c *circuit) enter(state State) {
	c.generation++
	c.state, c.failures, c.probes, c.slots, c.oldestValid = state, 0, 0, 1, c.generation
}
