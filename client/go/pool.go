package breakerd

import (
	"cmp"
	"container/list"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const workersDefault, workersMax = 10_000, 1_000_000

// pool counts a client's calls in flight, and queues those that the [reserve] makes wait.
type pool struct {
	workers int64
	source  string
	waiting atomic.Int64
	_       cacheLine
	total   atomic.Int64
	_       cacheLine

	mutex       sync.Mutex // Also guards each poolUse and worker. It may be taken with any other held.
	defaultMode string     // For a service without limits from the agent.
	queued      []*poolUse // Those with waiting calls.
	listed      []*tally   // Those with a report in the next batch.
}

// cacheLine separates a counter that every call writes from the fields that every call reads.
type cacheLine [64]byte

// poolUse is one service's part of a pool.
type poolUse struct {
	held atomic.Int64
	_    cacheLine
	pool *pool
	// Whether the reserve has a shortage, for readers without the mutex.
	isShort atomic.Bool

	reserve       reserve
	undecided     int64 // The held workers whose calls wait for the breaker's decision.
	mode          string
	maxConcurrent int64
	queue         list.List   // Of *waiter.
	timer         *time.Timer // Ends their wait.
	report        poolReport
}

type waiter struct {
	worker    *worker
	isAllowed chan bool
}

// poolSize returns the number of workers, and its source.
func (l *link) poolSize() (int64, string) {
	option := ""
	if l.options.Workers != 0 {
		option = strconv.Itoa(l.options.Workers)
	}
	for _, setting := range [][2]string{{"Options.Workers", option}, {"BREAKERD_WORKERS", os.Getenv("BREAKERD_WORKERS")}} {
		text := strings.TrimSpace(setting[1])
		if workers, _ := strconv.ParseInt(text, 10, 64); workers >= 1 && workers <= workersMax {
			return workers, "option"
		} else if text != "" {
			l.warn("breakerd ignores "+setting[0]+": expected an integer from 1 to 1000000", "value", text)
		}
	}
	return workersDefault, "default"
}

// setDefaultMode leaves the protection to an agent that cannot state a mode.
func (l *link) setDefaultMode(hasOlderAgent bool) {
	l.pool.change(func() {
		if l.pool.defaultMode = "off"; !hasOlderAgent && (l.pool.source == "option" || l.options.LocalBreaker != nil) {
			l.pool.defaultMode = "enforce"
		}
	})
}

// change holds the mutex, and then decides the waiting calls again.
func (p *pool) change(change func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	change()
	p.queued = slices.DeleteFunc(p.queued, (*poolUse).serve)
}

// isAmple returns whether a call needs neither the rule nor a duration, if this many others are in flight.
func (u *poolUse) isAmple(total int64) bool {
	return 2*(total+1) < u.pool.workers && !u.isShort.Load()
}

// takePlain takes a worker without the mutex, if the pool is ample.
func (u *poolUse) takePlain() bool {
	for total := u.pool.total.Load(); u.isAmple(total); total = u.pool.total.Load() {
		if u.pool.total.CompareAndSwap(total, total+1) {
			u.held.Add(1)
			return true
		}
	}
	return false
}

// releasePlain returns such a worker after a call that was not timed.
func (u *poolUse) releasePlain() {
	u.held.Add(-1)
	if u.pool.total.Add(-1); u.pool.waiting.Load() > 0 {
		u.pool.change(func() {})
	}
}

// usage needs the mutex, as do the methods below.
func (u *poolUse) usage() usage {
	return usage{u.pool.workers, u.pool.total.Load(), u.held.Load()}
}

// admit applies the rule in the service's mode.
func (u *poolUse) admit() admission {
	mode := cmp.Or(u.mode, u.pool.defaultMode)
	if u.isAmple(u.pool.total.Load()) || mode != "enforce" && mode != "shadow" {
		return allowCall
	}
	verdict := u.reserve.admit(now(), u.usage())
	u.isShort.Store(u.reserve.shortage != nil)
	if mode == "enforce" {
		return verdict
	}
	if verdict == rejectCall {
		u.report.wouldReject++
	}
	return allowCall
}

func (u *poolUse) enqueue(call *waiter) *list.Element {
	if u.queue.Len() == 0 {
		u.pool.queued = append(u.pool.queued, u)
	}
	u.pool.waiting.Add(1)
	return u.queue.PushBack(call)
}

// serve decides the waiting calls in order, and returns whether none is left.
func (u *poolUse) serve() bool {
	for u.queue.Len() > 0 {
		verdict := u.admit()
		if verdict != allowCall && verdict != rejectCall {
			if wait := time.Duration(verdict) - now(); u.timer == nil {
				u.timer = time.AfterFunc(wait, func() { u.pool.change(func() {}) })
			} else {
				u.timer.Reset(wait)
			}
			return false
		}
		u.dequeue(u.queue.Front(), verdict == allowCall)
	}
	return true
}

func (u *poolUse) dequeue(place *list.Element, isAllowed bool) {
	call := u.queue.Remove(place).(*waiter)
	u.pool.waiting.Add(-1)
	call.worker.endAdmission(isAllowed)
	call.isAllowed <- isAllowed
}

func (u *poolUse) recordEnd(call ended) {
	isInTime := u.reserve.recordEnd(now(), u.usage(), call.Result == Success || call.Result == Ignored, call.took)
	u.isShort.Store(u.reserve.shortage != nil)
	isFanOut := u.pool.total.Load()+u.pool.waiting.Load() >= u.pool.workers
	for isInTime && isFanOut && u.queue.Len() > 0 {
		u.dequeue(u.queue.Front(), true)
	}
}
