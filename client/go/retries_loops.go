package breakerd

// A retry library tells [Retries] neither how long a call took, nor which call is the retry. Errors and contexts cannot
// identify its loop, because requests share them and attempts wrap them. So a loop is identified by its goroutine.

import (
	"bytes"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	loopsMax     = 1024
	loopLateness = time.Second // How long a loop may take to reach its next step.
)

// retryLoops follows the loops of one name from a quick failure to its retry.
type retryLoops struct {
	nextDue atomic.Int64 // No backoff ends earlier. Zero without any.

	mutex          sync.Mutex
	failed, paused map[goroutine]retryLoop
}

type retryLoop struct {
	at  time.Duration   // Of the failure, or the end of the backoff.
	ctx context.Context // Set once the retry is allowed.
}

type goroutine string

// currentGoroutine takes microseconds, so it runs only after a failure and while a retry is due.
func currentGoroutine() goroutine {
	var header [32]byte
	id, _, _ := bytes.Cut(bytes.TrimPrefix(header[:runtime.Stack(header[:], false)], []byte("goroutine ")), []byte(" "))
	return goroutine(id)
}

func (r *retryLoops) noteFailure(isQuick bool) {
	id := currentGoroutine()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.failed == nil || len(r.failed) >= loopsMax {
		r.failed = map[goroutine]retryLoop{}
	}
	delete(r.paused, id)
	if delete(r.failed, id); isQuick {
		r.failed[id] = retryLoop{at: now()}
	}
}

// decide tells allows whether the caller has just had a quick failure, and returns its result.
func (r *retryLoops) decide(ctx context.Context, failure Outcome, allows func(isQuick bool) bool) bool {
	id := currentGoroutine()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	loop, isQuick := r.failed[id]
	isQuick = isQuick && failure.mayEarnRetry() && now()-loop.at < loopLateness
	isAllowed := allows(isQuick)
	if delete(r.failed, id); isAllowed && isQuick {
		r.failed[id] = retryLoop{loop.at, ctx}
	}
	return isAllowed
}

// pause begins the caller's backoff. Only that shows that a retry follows, because a loop also asks after its last attempt.
func (r *retryLoops) pause(backoff time.Duration) {
	id := currentGoroutine()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.paused == nil {
		r.paused = map[goroutine]retryLoop{}
	}
	if loop := r.failed[id]; loop.ctx != nil && len(r.paused) < loopsMax {
		delete(r.failed, id)
		r.paused[id] = retryLoop{now() + min(backoff, waitMax), loop.ctx}
		r.schedule()
	}
}

// resume returns whether the call that now begins is the retry of a quick failure.
func (r *retryLoops) resume() bool {
	if due := r.nextDue.Load(); due == 0 || int64(now()) < due {
		return false
	}
	id := currentGoroutine()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	loop, isPaused := r.paused[id]
	delete(r.paused, id)
	r.schedule()
	late := now() - loop.at
	return isPaused && late >= 0 && late < loopLateness && loop.ctx.Err() == nil
}

// schedule forgets the loops that have ended, and finds the next retry. The caller holds the mutex.
func (r *retryLoops) schedule() {
	at, next := now(), time.Duration(0)
	for id, loop := range r.paused {
		if at-loop.at >= loopLateness || loop.at <= at && loop.ctx.Err() != nil {
			delete(r.paused, id)
		} else if next == 0 || loop.at < next {
			next = loop.at
		}
	}
	r.nextDue.Store(int64(next))
}
