package breakerd

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"time"
)

// Retries provides the predicate and the wait function for a retry library. Use both, and put the retry loop around the
// guard. Retry only calls that may be repeated: reads, or writes with an idempotency key.
//
// Each time that Allows returns true, it takes a retry from the service's budget, even if the retry library has no
// attempts left. To make an HTTP status and its Retry-After known to Retries, wrap an error with [WithOutcome] and
// [OutcomeOfStatus].
//
// While the breaker is closed and retries of quick failures succeed, each successful call earns another retry. For this
// to work, run the guard, Allows and Wait in one goroutine, and sleep for the whole time that Wait returns. Calls
// through a [Fake] earn no such retries.
//
// If an attempt makes several calls to the service, put one guard around them all. Otherwise successful retries earn
// no further ones.
type Retries struct {
	// Service is the service that is called. It is required.
	Service *Service
	// FirstWait is the backoff before the first retry. It doubles with each further one. The default is 100 ms.
	FirstWait time.Duration
	// LongestWait limits the backoff. A longer Retry-After ends the retries. The default is 10 s.
	LongestWait time.Duration
}

// Allows returns whether to retry after this error. If so, it takes a retry from the service's budget. If the Service
// has a wait above 3 s, neither the budget nor the breaker's state limits retries. A nested call is never retried if it
// would have been rejected without the outer permit in ctx.
func (r Retries) Allows(ctx context.Context, err error) bool {
	outcome := OutcomeOfError(err)
	hasTime := ctx.Err() == nil && outcome.RetryAfter <= r.longestWait() && !endsWithin(ctx, outcome.RetryAfter)
	return isUnserved(outcome, err) && hasTime && !r.Service.wasHonoured(ctx) &&
		(isJob(r.Service.wait) || r.Service.agent.spendRetry(ctx, r.Service, outcome))
}

// Wait returns the backoff with jitter, or the error's Retry-After if that is longer. The first retry is number 1.
func (r Retries) Wait(retry int, err error) time.Duration {
	first := cmp.Or(max(r.FirstWait, 0), 100*time.Millisecond)
	backoff := min(math.Ldexp(float64(first), min(max(retry, 1), 64)-1), float64(r.longestWait()))
	wait := max(time.Duration(backoff*(1+rand.Float64())/2), OutcomeOfError(err).RetryAfter)
	if r.Service != nil {
		r.Service.agent.instancesOf(r.Service).expectRetry(wait)
		if w := r.Service.retryWatch(); w != nil {
			w.pause(wait)
		}
	}
	return wait
}

func (r Retries) longestWait() time.Duration {
	return cmp.Or(max(r.LongestWait, 0), 10*time.Second)
}

// A service's budget is ten retries, plus one for every ten calls.
const callsPerRetry, retriesMax = 10, 10

// retryBudget catches up on calls when it is asked, so that they cost nothing. Its owner provides the lock.
type retryBudget struct {
	debt, credited int64
}

// spend takes one retry, if there is one. calls counts all calls so far.
func (b *retryBudget) spend(calls int64) bool {
	b.debt, b.credited = max(b.debt-max(calls-b.credited, 0), 0), max(calls, b.credited)
	if b.debt+callsPerRetry > retriesMax*callsPerRetry {
		return false
	}
	b.debt += callsPerRetry
	b.credited++ // The retry itself earns nothing.
	return true
}

func (b *retryBudget) refund() {
	b.debt, b.credited = max(b.debt-callsPerRetry, 0), b.credited-1
}

func (l *link) spendRetry(ctx context.Context, service *Service, failure Outcome) bool {
	t := l.tallyOf(service)
	return t.watchRetries().decide(ctx, failure, t.spendRetry)
}

func (t *tally) spendRetry(isQuick bool) bool {
	return t.takeRetry(isQuick) != nil
}

// takeRetry returns the budget that has paid, or nil. Its refund needs the mutex.
func (t *tally) takeRetry(isQuick bool) interface{ refund() } {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	d, isAway := t.decision.Load(), t.link.isAway.Load()
	mayRetry := !t.wasLastPermitProbe || isAway
	if d != nil {
		mayRetry = d.mayRetry && d.share > 0
	} else if t.isDecidedLocally() {
		mayRetry = t.state() == StateClosed
	}
	if mayRetry && t.budget.spend(t.earlierCalls+t.allowed.Load()) {
		return &t.budget
	}
	isClosed := d != nil && !isAway && State(d.rejection.State) == StateClosed
	if isQuick && isClosed && t.earned.spend(mayRetry) {
		return &t.earned
	}
	return nil
}
