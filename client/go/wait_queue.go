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

// waitQueue holds one name's waiting calls, by the rules in agent/docs/internals/lines.md. The pool's mutex guards it.
type waitQueue struct {
	tally  *tally
	pool   *pool
	calls  int
	lanes  map[*slot]*lane // None is empty.
	report waitReport
}

// lane orders calls of a queue. Those inside a guard with a scarce slot have their own, because the others may be waiting
// for that guard to end.
type lane struct {
	calls          list.List // Of each call's isFirst.
	latest         *refusal
	progressed     time.Duration // When it ceased to be empty, or a call of it was allowed.
	due            time.Duration // Of the next attempt.
	unguarded      int           // The calls in a row that have left it unguarded.
	firstUnguarded time.Duration
}

// arrive finds the queue of a new call. It returns the latest refusal of the calls ahead of it, or nil without any.
func (t *tally) arrive(c *waitingCall) *refusal {
	t.use.pool.mutex.Lock()
	defer t.use.pool.mutex.Unlock()
	queue := &t.use.shortWaits
	if isJob(c.wait) {
		queue = &t.use.jobs
	}
	if *queue == nil {
		*queue = &waitQueue{tally: t, pool: t.use.pool, lanes: map[*slot]*lane{}}
	}
	q := *queue
	if q.report.wait = c.wait; !q.report.hasArrivals {
		q.report.hasArrivals = true
		q.listIfDue()
	}
	c.queue = q
	if s := c.permit.own.worker.lender(); s.isScarce() {
		c.lender = s
	}
	if ahead := q.lanes[c.lender]; ahead != nil {
		return ahead.latest
	}
	return nil
}

// isAheadOf returns whether other calls have begun to wait during a call's first attempt.
func (q *waitQueue) isAheadOf(c *waitingCall) bool {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	return c.lane == nil && q.lanes[c.lender] != nil
}

// join returns false if too many calls wait.
func (q *waitQueue) join(c *waitingCall, refused *refusal) bool {
	q.pool.change(func() {
		if q.pool.permitWaiters.Load() >= waitersMax {
			return
		}
		c.isFirst = make(chan struct{}, 1)
		if c.lane = q.lanes[c.lender]; c.lane == nil {
			c.lane = &lane{latest: refused, progressed: now(), due: now() + attemptPauseMin}
			q.lanes[c.lender] = c.lane
			signal(c.isFirst)
		}
		c.place = c.lane.calls.PushBack(c.isFirst)
		c.permit.own.worker.attach(&q.tally.use, c.permit.own.request)
		q.count(c, 1)
	})
	return c.place != nil
}

// leave returns the latest refusal of the lane.
func (q *waitQueue) leave(c *waitingCall, isAllowed bool) (latest *refusal) {
	q.pool.change(func() {
		if isAllowed {
			c.lane.advance(c.isUnguarded)
		}
		if c.lane.calls.Remove(c.place); c.lane.calls.Len() > 0 {
			signal(c.lane.calls.Front().Value.(chan struct{}))
		} else {
			delete(q.lanes, c.lender)
		}
		q.count(c, -1)
		latest = c.lane.latest
	})
	return latest
}

// postpone schedules the attempt after a refused one.
func (q *waitQueue) postpone(l *lane, refused *refusal) {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	if code := refused.rejection.Code; code != "max_concurrent" && code != "pool_full" {
		l.unguarded = 0
	}
	pause := min((now()-l.progressed)/4, attemptPauseMax)
	pause = min(pause-rand.N(pause/4+1), cmp.Or(refused.rejection.RetryAfter, pause))
	l.latest, l.due = refused, now()+max(pause, attemptPauseMin)
	q.listIfDue()
}

// dismiss takes a refusal that has ended a wait. The calls behind that one attempt at once, because they hold workers too.
func (q *waitQueue) dismiss(l *lane, refused *refusal) {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	l.latest = refused
}

func (q *waitQueue) nextAttempt(l *lane) time.Duration {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	return l.due
}

func (q *waitQueue) slow() time.Duration {
	q.pool.mutex.Lock()
	defer q.pool.mutex.Unlock()
	return q.tally.use.service.reserve.Slow()
}

// reject counts a refusal for a call, and returns its error.
func (q *waitQueue) reject(refused *refusal) error {
	q.pool.mutex.Lock()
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
func (l *lane) advance(isUnguarded bool) {
	if l.progressed = now(); !isUnguarded {
		l.unguarded = 0
		return
	}
	if l.unguarded++; l.unguarded == 1 {
		l.firstUnguarded = now()
	}
	l.due = l.firstUnguarded + time.Duration(float64(time.Second/2)*math.Log1p(float64(l.unguarded)/10))
}

func (q *waitQueue) count(c *waitingCall, change int64) {
	q.calls += int(change)
	q.pool.permitWaiters.Add(change)
	q.tally.use.service.permitWaiters += change
	c.permit.own.worker.replaceOuter(int32(change))
	q.listIfDue()
}
