package breakerd

import (
	"cmp"
	"container/list"
	"math"
	"math/rand/v2"
	"time"
)

const (
	waitersMax                       = 100_000
	attemptPauseMin, attemptPauseMax = time.Millisecond, 100 * time.Millisecond
)

// waitQueue holds one name's waiting calls, by the rules in agent/docs/lines.md. The pool's mutex guards it.
type waitQueue struct {
	tally          *tally
	pool           *pool
	calls          list.List // Of each call's isFirst.
	latest         *refusal
	progressed     time.Duration // When it ceased to be empty, or a call of it was allowed.
	due            time.Duration // Of the next attempt.
	unguarded      int           // The calls in a row that have left it unguarded.
	firstUnguarded time.Duration
	report         waitReport
}

// arrive returns the queue of a new call.
func (t *tally) arrive(wait time.Duration) (q *waitQueue, isEmpty bool) {
	t.use.pool.mutex.Lock()
	defer t.use.pool.mutex.Unlock()
	slot := &t.use.shortWaits
	if isJob(wait) {
		slot = &t.use.jobs
	}
	if *slot == nil {
		*slot = &waitQueue{tally: t, pool: t.use.pool}
	}
	q = *slot
	if q.report.wait = wait; !q.report.hasArrivals {
		q.report.hasArrivals = true
		q.listIfDue()
	}
	return q, q.calls.Len() == 0
}

// join returns false if too many calls wait. refused may be nil.
func (q *waitQueue) join(c *waitingCall, refused *refusal) bool {
	q.pool.change(func() {
		if q.latest = cmp.Or(refused, q.latest); q.pool.permitWaiters.Load() >= waitersMax {
			return
		}
		c.isFirst = make(chan struct{}, 1)
		if q.calls.Len() == 0 {
			q.progressed, q.due, q.unguarded = now(), now()+attemptPauseMin, 0
			signal(c.isFirst)
		}
		c.place = q.calls.PushBack(c.isFirst)
		c.permit.own.worker.attach(&q.tally.use)
		q.count(c, 1)
	})
	return c.place != nil
}

func (q *waitQueue) leave(c *waitingCall, isAllowed bool) {
	q.pool.change(func() {
		if isAllowed {
			q.advance(c.isUnguarded)
		}
		if q.calls.Remove(c.place); q.calls.Len() > 0 {
			signal(q.calls.Front().Value.(chan struct{}))
		}
		q.count(c, -1)
	})
}

// postpone schedules the attempt after a refused one.
func (q *waitQueue) postpone(refused *refusal) {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	if code := refused.rejection.Code; code != "max_concurrent" && code != "pool_full" {
		q.unguarded = 0
	}
	pause := min((now()-q.progressed)/4, attemptPauseMax)
	pause = min(pause-rand.N(pause/4+1), cmp.Or(refused.rejection.RetryAfter, pause))
	q.latest, q.due = refused, now()+max(pause, attemptPauseMin)
	q.listIfDue()
}

func (q *waitQueue) nextAttempt() time.Duration {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	return q.due
}

func (q *waitQueue) slow() time.Duration {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	return q.tally.use.service.reserve.slow()
}

// reject counts the latest refusal for a call, and returns its error.
func (q *waitQueue) reject() error {
	q.pool.mutex.Lock()
	refused := q.latest
	if refused.countedIn == inWaitingLine {
		q.report.rejected++
		q.listIfDue()
	}
	q.pool.mutex.Unlock()
	switch refused.countedIn {
	case inUsedLine:
		q.tally.update(func() { q.tally.rejected++ })
	case inPoolLine:
		q.tally.notePoolUse(1)
	}
	rejection := *refused.rejection
	rejection.RetryAfter = max(rejection.RetryAfter-(now()-refused.at), 0)
	return &rejection
}

// advance schedules the attempt after an allowed one. It needs the mutex, as does count.
func (q *waitQueue) advance(isUnguarded bool) {
	if q.progressed = now(); !isUnguarded {
		q.unguarded = 0
		return
	}
	if q.unguarded++; q.unguarded == 1 {
		q.firstUnguarded = now()
	}
	q.due = q.firstUnguarded + time.Duration(float64(time.Second/2)*math.Log1p(float64(q.unguarded)/10))
}

func (q *waitQueue) count(c *waitingCall, change int64) {
	q.pool.permitWaiters.Add(change)
	q.tally.use.service.permitWaiters += change
	c.permit.own.worker.replaceOuter(int32(change))
	q.listIfDue()
}
