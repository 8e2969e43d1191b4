package breakerd

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	callparts "example.com/breakerd/internal/call"
	httpparts "example.com/breakerd/internal/http"
)

const (
	timedMax = 32     // Calls of a batch that are timed, and durations in one line.
	linesMax = 16_384 // Unsent lines of all services.
	// How long a permit is shared without a decision, which would show an override.
	permitAgeMax = 30 * time.Second

	unconfirmedFailuresMax = 10
	poolTimeoutMemory      = time.Minute
)

// tally holds the decision for one service, and what has happened since the last batch.
type tally struct {
	link     *link
	name     string
	decision atomic.Pointer[decision]
	retries  atomic.Pointer[retryWatch]
	timeout  atomic.Int64 // The last known timeout, which still applies without an agent.

	unconfirmedFailures atomic.Int64 // Failures and timeouts in a row since a call last asked the agent.
	// The time of a recent pool timeout, or zero. The agent judges those by their duration, so all calls are then timed.
	poolTimedOut atomic.Int64

	_       cacheLine
	allowed atomic.Int64
	_       cacheLine
	use     poolUse
	// Until when silence is no sign of a healthy stream, because a caller has waited in vain for a stream or a body.
	streamsHangUntil atomic.Int64
	// Until when calls that a drill has delayed may hold workers.
	drilledUntil atomic.Int64
	streams      callparts.StreamHistory
	traffic      httpparts.Traffic
	eventStreams
	status   status
	fallback fallbackStore

	instances    instanceTable
	subscription subscription

	mutex                           sync.Mutex
	isListed                        bool // Whether it is in the next batch.
	hasEndedPermit                  bool // The decision may not show the result of a probe yet.
	credit                          int64
	rejected, fallbacks, answered   int64
	inFlight                        int64
	lastTook, lastEnded             time.Duration // Of the last timed success.
	policyFallbacks, policyAnswered int64
	budget                          retryBudget
	earned                          earnedRetries
	earlierCalls                    int64 // Those of earlier batches, and those with a permit.
	wasLastPermitProbe              bool
	uncollected                     *decision // It has counted successes.
	// The current run of successes.
	ticket    string
	successes int64
	durations []string
	// The lines of earlier calls, in order, because consecutive failures matter.
	lines    []line
	outdated int // How many of them a success has followed.
}

// line is an unsent line of outcomes.
type line struct {
	text    string
	calls   int64
	mayTrip bool
}

// allow counts a call that needs no permit, and returns when it began. Reading the clock costs more than the rest, so
// only a sample is timed. For any other call it returns zero.
func (t *tally) allow(timesAll bool) time.Duration {
	calls := t.allowed.Add(1)
	if calls == 1 {
		t.update(func() {})
	}
	if calls <= timedMax || timesAll || t.poolTimedOut.Load() != 0 {
		return now()
	}
	return 0
}

// needsConfirmation returns whether the latest failures may have tripped the breaker, which the copy would not show yet.
func (t *tally) needsConfirmation() bool {
	return t.unconfirmedFailures.Load() >= unconfirmedFailuresMax && !t.link.isAway.Load()
}

// noteOutcome avoids a write for a success, because all calls read these fields.
func (t *tally) noteOutcome(outcome Outcome) {
	if outcome.Result == Failure || outcome.Result == Timeout {
		t.unconfirmedFailures.Add(1)
	} else if outcome.Result == Success && t.unconfirmedFailures.Load() != 0 {
		t.unconfirmedFailures.Store(0)
	}
	if outcome.Kind == poolTimeout {
		t.poolTimedOut.Store(int64(now()))
	}
}

// selects returns whether a call is within the share, and whether it must ask the agent although the share is zero.
func (t *tally) selects(share int64) (isSelected, mustAsk bool) {
	t.update(func() {
		t.credit = t.credit%allCalls + share
		isSelected, mustAsk = t.credit >= allCalls, share == 0 && t.hasEndedPermit
		t.hasEndedPermit = false
		if !isSelected && !mustAsk {
			t.rejected++
		}
	})
	return isSelected, mustAsk
}

// isCurrent returns whether a grant that was issued earlier still allows a call.
func (t *tally) isCurrent(g *grant) bool {
	current := t.decision.Load()
	switch {
	case g.terms.localGeneration != 0:
		t.status.Lock()
		defer t.status.Unlock()
		return t.status.circuit.isCurrent(g.terms)
	case g.terms.isHonoured:
		return !current.isForcedOpen()
	case current == nil:
		return !g.terms.isPermit || now()-g.began < permitAgeMax
	case g.terms.isPermit:
		hasRecovered := !g.terms.mayRetry && current.mayRetry && current.permits == "none"
		return !current.isForcedOpen() && !hasRecovered
	default:
		return current.ticket == g.terms.ticket
	}
}

// countSuccess reports an untimed success. Only the first of a run takes the mutex, for which all callers would contend.
func (t *tally) countSuccess(d *decision) {
	if d.successes.Add(1) == 1 {
		t.update(func() {
			if t.uncollected != d {
				t.collect(t.uncollected)
				t.uncollected = d
			}
		})
	}
}

// collectSuccesses precedes each other outcome and each batch, so that outcomes keep their order.
func (t *tally) collectSuccesses() {
	t.collect(t.uncollected)
	t.collect(t.decision.Load()) // The first success of its run may still wait for the mutex.
}

func (t *tally) collect(d *decision) {
	if d != nil && d.successes.Load() > 0 {
		calls := d.successes.Swap(0)
		t.succeeded(d.ticket, calls, 0)
		t.noteOutcome(Outcome{Result: Success})
		t.earned.recordCalls(Outcome{Result: Success}, calls)
		t.inFlight, t.outdated = t.inFlight-calls, len(t.lines)
	}
}

func (t *tally) report(terms *terms, call ended) ended {
	if terms.localGeneration != 0 {
		t.recordLocally(terms, call)
	}
	if call.Result == Failure || terms.isPermit && call.Result == Success {
		t.streamsHangUntil.Store(0)
	}
	t.mutex.Lock()
	t.collectSuccesses()
	t.noteOutcome(call.Outcome)
	t.earned.recordCalls(call.Outcome, 1)
	if terms.isPermit {
		t.hasEndedPermit, t.wasLastPermitProbe = true, terms.isProbe()
		if call.Result != Cancelled {
			t.earlierCalls++
		}
	} else {
		t.inFlight--
	}
	if call.Result == Success && call.took != 0 {
		t.lastTook, t.lastEnded = call.took, now()
	} else if call.Result == Abandoned && t.isHedged(call.took) {
		call.Result = Cancelled
	}
	if call.Result == Success && !terms.isPermit {
		t.succeeded(terms.ticket, 1, call.took)
	} else {
		t.endRun()
		if t.reserveLine(1, terms.isPermit) {
			text := reportLine(t.name, terms.ticket, call)
			t.lines = append(t.lines, line{text, 1, call.Result != Success && call.Result != Cancelled})
		}
	}
	if call.Result == Success {
		t.outdated = len(t.lines)
	}
	t.list()
	t.mutex.Unlock()
	if terms.isPermit || call.isFailure() || call.Result == Abandoned {
		signal(t.link.urgent)
	}
	return call
}

// isHedged returns whether a call was dropped right after its start, or right after a later call was answered. Each
// answer excuses one call.
func (t *tally) isHedged(took time.Duration) bool {
	if took < 5*time.Millisecond {
		return true
	}
	isLoser := now()-t.lastEnded < time.Millisecond && t.lastTook < took
	t.lastEnded = 0
	return isLoser
}

func (t *tally) succeeded(ticket string, calls int64, took time.Duration) {
	if ticket != t.ticket || took != 0 && len(t.durations) == timedMax {
		t.endRun()
		t.ticket = ticket
	}
	t.successes += calls
	if took != 0 {
		t.durations = append(t.durations, micros(took))
	}
}

func (t *tally) endRun() {
	if t.successes > 0 && t.reserveLine(t.successes, false) {
		text := fmt.Sprintf("succeeded\t%s\t%s\t%d\t%s\n", t.name, t.ticket, t.successes, strings.Join(t.durations, ","))
		t.lines = append(t.lines, line{text: text, calls: t.successes})
	}
	t.successes, t.durations = 0, t.durations[:0]
}

// reserveLine returns whether there is room for a line. A permit always has room, because the agent limits permits.
func (t *tally) reserveLine(calls int64, isPermit bool) bool {
	if t.link.unsentLines.Load() >= linesMax && !isPermit {
		t.link.outcomesLost.Add(calls)
		return false
	}
	t.link.unsentLines.Add(1)
	return true
}

// update changes counts, which the next batch sends.
func (t *tally) update(change func()) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	change()
	t.list()
}

func (t *tally) addInFlight(calls int64) {
	t.update(func() { t.inFlight += calls })
}

func (t *tally) httpTraffic() *httpparts.Traffic { return &t.traffic }

// confirmInFlight repeats the count of calls in flight. They age only while the agent knows that this process runs.
func (t *tally) confirmInFlight() {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.inFlight > 0 {
		t.list()
	}
}

func (t *tally) list() {
	if !t.isListed {
		t.isListed = true
		t.link.enlist(t)
	}
}

// drain appends the tally's lines to a batch, and returns the number of outcomes in them.
func (t *tally) drain(batch []byte) ([]byte, int64) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.collectSuccesses()
	t.endRun()
	allowed, calls := t.allowed.Swap(0), int64(0)
	t.inFlight += allowed
	t.earlierCalls += allowed
	t.noteUse()
	t.endIdleRetryWatch()
	if at := t.poolTimedOut.Load(); at != 0 && now()-time.Duration(at) > poolTimeoutMemory {
		t.poolTimedOut.Store(0)
	}
	if allowed+t.rejected > 0 {
		t.notePoolUse(0)
	}
	usesPolicy := 0
	if t.fallback.isUsed() {
		usesPolicy = 1
	}
	inFlight := max(t.inFlight-t.traffic.NotInFlight(now()), 0)
	batch = fmt.Appendf(batch, "used\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n", t.name, allowed, t.rejected, inFlight,
		t.fallbacks, t.answered, usesPolicy, t.policyFallbacks, t.policyAnswered)
	t.policyFallbacks, t.policyAnswered = 0, 0
	batch = t.instances.drain(batch)
	for _, each := range t.lines {
		batch, calls = append(batch, each.text...), calls+each.calls
	}
	t.link.unsentLines.Add(-int64(len(t.lines)))
	t.isListed, t.lines, t.outdated, t.rejected, t.fallbacks, t.answered = false, nil, 0, 0, 0, 0
	return batch, calls
}

// dropOutdated discards the failures that a success has followed. They would trip a service that has recovered.
func (t *tally) dropOutdated() {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.collectSuccesses()
	kept := slices.DeleteFunc(t.lines[:t.outdated], func(each line) bool { return each.mayTrip })
	dropped := int64(t.outdated - len(kept))
	t.link.outcomesLost.Add(dropped)
	t.link.unsentLines.Add(-dropped)
	t.lines, t.outdated = append(kept, t.lines[t.outdated:]...), 0
}
