package breakerd

import (
	"context"
	"strings"
	"sync"
	"time"
)

// State is the state of a service's breaker.
type State string

// The states of a breaker.
const (
	StateClosed      State = "closed"
	StateOpen        State = "open"
	StateHalfOpen    State = "half_open"
	StateRamping     State = "ramping"
	StateForcedOpen  State = "forced_open"
	StateDisabled    State = "disabled"
	StateMetricsOnly State = "metrics_only"
	StateUnknown     State = "unknown" // Neither the agent nor a local breaker provides a state.
)

// State returns the state of the service's breaker, without taking a permit. If this process does not know the state,
// State asks the agent, and waits for as long as ctx and the client's deadline allow.
func (s *Service) State(ctx context.Context) State {
	return s.agent.state(ctx, s)
}

// watchTime is how long listeners follow a closed service that is no longer used. Addresses come and go.
const watchTime = time.Hour

// status is the part of a tally that follows the service's state. Its mutex may be taken with any other held.
type status struct {
	sync.Mutex
	circuit     *circuit // Nil without a local breaker.
	announced   State    // The last known state. Empty before the first.
	lastUsed    time.Duration
	isWatchSent bool
}

func (l *link) state(ctx context.Context, service *Service) State {
	t := l.tallyOf(service)
	t.noteUse()
	if t.state() == StateUnknown {
		l.mutex.Lock()
		l.subscribe(t)
		l.mutex.Unlock()
		l.ask(ctx, nil, "sync\n")
	}
	return t.state()
}

// subscribe requests a missing decision, once. The caller holds the link's mutex.
func (l *link) subscribe(t *tally) {
	t.status.Lock()
	defer t.status.Unlock()
	isInUse := now()-t.status.lastUsed < watchTime || t.status.announced != "" && t.status.announced != StateClosed
	if t.decision.Load() == nil && !t.status.isWatchSent && isInUse {
		t.status.isWatchSent, l.unsent = true, append(l.unsent, "watch\t"+t.name+"\n"...)
		signal(l.urgent)
	}
}

func (t *tally) noteUse() {
	t.changeStatus(func() { t.status.lastUsed = now() })
}

// follow replaces the copy of the decision, or discards it.
func (t *tally) follow(d *decision) {
	t.changeStatus(func() {
		t.decision.Store(d)
		t.status.isWatchSent = false
		if d != nil && t.status.circuit != nil {
			t.status.circuit.follow(State(d.rejection.State))
		}
	})
}

func (t *tally) state() State {
	return t.changeStatus(func() {})
}

// changeStatus returns the state after a change, and tells the listeners if it differs from the last known one.
func (t *tally) changeStatus(change func()) (state State) {
	t.status.Lock()
	defer t.status.Unlock()
	change()
	if d := t.decision.Load(); d != nil {
		state = State(d.rejection.State)
	} else if t.isDecidedLocally() {
		state = t.status.circuit.stateAt(now())
	} else {
		return StateUnknown
	}
	if before := t.status.announced; before != "" && before != state {
		t.link.listeners.enqueue(Event{Service: t.name, From: before, To: state})
	}
	t.status.announced = state
	return state
}

func (t *tally) isDecidedLocally() bool {
	return t.status.circuit != nil && t.link.isAway.Load() && t.decision.Load() == nil
}

// undecidedTerms allows a call that the agent has not decided, unless the local breaker rejects it.
func (t *tally) undecidedTerms() (allowed *terms, err error) {
	allowed = &terms{timeout: time.Duration(t.timeout.Load()), mayRetry: true}
	if t.isDecidedLocally() {
		t.changeStatus(func() { err = t.status.circuit.admit(now(), t.name, allowed) })
	}
	return allowed, err
}

func (t *tally) recordLocally(terms *terms, call ended) {
	if call.isFailure() && t.instances.takeConfined() {
		call.Result = Cancelled
	}
	t.changeStatus(func() {
		c := t.status.circuit
		wasOpen := c.state == StateOpen
		if c.record(now(), terms, call); c.state == StateOpen && !wasOpen {
			// Listeners learn of the end of the wait without a call.
			time.AfterFunc(c.settings.Wait, func() { t.state() })
		}
	})
	// Nested guards count for the deeper name, so an ancestor would otherwise see only its failures.
	for name := t.name; call.Result == Success && strings.Contains(name, "/"); {
		name = name[:strings.LastIndex(name, "/")]
		t.link.mutex.Lock()
		if ancestor := t.link.tallies[name]; ancestor != nil {
			ancestor.changeStatus(func() { ancestor.status.circuit.failures = 0 })
		}
		t.link.mutex.Unlock()
	}
}
