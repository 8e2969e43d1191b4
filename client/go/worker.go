package breakerd

import (
	"container/list"
	"context"
	"fmt"
	"time"

	poolrules "example.com/breakerd/internal/pool"
	"example.com/breakerd/internal/scope"
)

// worker is one call's place in a pool.
type worker struct {
	use     *poolUse    // Nil for the call of a fake.
	request *scope.Call // Nil if it counts as a call without a scope.
	outer   *worker     // That of the guard around the call, for an unrelated name.
	sibling *worker     // The nearest outer one of the same service.
	lenders []*slot     // Those of the related guards around the call, the nearest first.
	slot    *slot       // The one that it has borrowed, or nil.
	// The calls inside this one that wait or are in flight. They replace it in the pool's total, and those to the same
	// service also in that one's count.
	inner, innerSiblings          int32
	isHeld, isUndecided, hasEnded bool
	hasReturnedSlot               bool
}

// outerWorker returns the worker of the nearest running guard for an unrelated name, or nil.
func (p *permitState) outerWorker() *worker {
	for outer := p.enclosing; outer != nil; outer = outer.enclosing {
		outer.mutex.Lock()
		g := outer.grant
		outer.plain = nil
		outer.mutex.Unlock()
		isRelated := isBelow(outer.service.name, p.service.name) || isBelow(p.service.name, outer.service.name)
		if !isRelated && outer.service.agent == p.service.agent && g != nil && g.state.Load() == grantWaiting {
			return &g.worker
		}
	}
	return nil
}

// take waits for room in the pool. It returns a *RejectedError, or the context's error, if it gets none.
func (w *worker) take(ctx context.Context, t *tally, request *scope.Call) error {
	u, isAllowed := &t.use, false
	var call *waiter
	var place *list.Element
	u.pool.change(func() {
		w.attach(u, request)
		w.replaceOuter(1)
		verdict := u.admit(w.request, 0)
		if isAllowed = verdict == poolrules.AllowCall; isAllowed {
			w.endAdmission(true)
			u.serveRequest(w.request)
			return
		}
		// Earlier calls are rejected first. An inner call does not queue for that, or it would lose its outer guard's worker.
		if verdict == poolrules.RejectCall && (u.service.waiting == 0 || w.outer != nil) {
			w.endAdmission(false)
			return
		}
		call = &waiter{w, make(chan bool, 1)}
		place = u.enqueue(call)
	})
	if call != nil && len(call.isAllowed) > 0 {
		isAllowed = <-call.isAllowed
	} else if call != nil {
		select {
		case isAllowed = <-call.isAllowed:
		case <-ctx.Done():
			u.pool.change(func() {
				if len(call.isAllowed) == 0 {
					u.dequeue(place, false)
				}
			})
			w.end(ended{})
			return ctx.Err()
		}
	}
	if isAllowed {
		return nil
	}
	t.notePoolUse(1)
	return t.poolRejection()
}

// takeHonoured takes a worker even if it is reserved. It returns false if a parallel call has the outer guard's slot.
func (w *worker) takeHonoured(t *tally, request *scope.Call) (isTaken bool) {
	t.use.pool.change(func() {
		s := w.lender()
		if isTaken = !s.isScarce() || !s.isLent; isTaken {
			w.attach(&t.use, request)
			w.replaceOuter(1)
			w.endAdmission(true)
		}
	})
	return isTaken
}

func (t *tally) poolRejection() *RejectedError {
	u := &t.use
	u.pool.mutex.Lock()
	held, size, unit := u.pool.heldWorkers(), u.pool.workers, "workers"
	if connections := u.service.connections.Size; u.pooled.WaitsSince != 0 {
		held, size, unit = min(u.held.Load(), connections), connections, "connections"
	}
	u.pool.mutex.Unlock()
	reason := fmt.Sprintf("slow calls hold %d of %d %s, and the rest are reserved", held, size, unit)
	if now() < time.Duration(t.drilledUntil.Load()) {
		return t.localRejection("drill", "drill in progress: "+reason)
	}
	return t.localRejection("pool_full", reason)
}

// waitForDrill injects a drill's delay. Until a second after it, a full pool is the drill's doing.
func (t *tally) waitForDrill(ctx context.Context, delay time.Duration) {
	if delay > 0 {
		t.drilledUntil.Store(int64(now() + delay + time.Second))
		sleep(ctx, delay)
	}
}

// checkLimit applies the last max_concurrent to a call that the agent has not decided.
func (w *worker) checkLimit(t *tally) error {
	u := w.use
	u.pool.mutex.Lock()
	most := u.maxConcurrent
	isAllowed := most == 0 || w.slot.countsFor(u) || u.held.Load()-u.undecided-u.stalledStreams+u.idleSlots < most
	if isAllowed {
		w.setDecided()
	}
	u.pool.mutex.Unlock()
	switch {
	case isAllowed:
		return nil
	case most == 1:
		return t.localRejection("max_concurrent", "1 call in flight (max_concurrent)")
	default:
		return t.localRejection("max_concurrent", fmt.Sprintf("%d calls in flight (max_concurrent)", most))
	}
}

func (t *tally) localRejection(code, reason string) *RejectedError {
	state := t.state()
	if state == StateUnknown {
		state = StateClosed
	}
	return &RejectedError{Service: t.name, State: string(state), Code: code, Reason: reason, Evidence: "own"}
}

// send records that the breaker has allowed the call, and returns whether the pool needs its duration.
func (w *worker) send() bool {
	w.use.pool.mutex.Lock()
	defer w.use.pool.mutex.Unlock()
	w.setDecided()
	if w.use.isAmple(w.use.pool.total.Load() - 1) {
		return false
	}
	w.use.service.reserve.RecordSent(&w.use.endpoint, now())
	return true
}

// setResting frees the worker while its call is open without waiting for the service.
func (w *worker) setResting(isResting bool) {
	if w.use != nil {
		w.use.pool.change(func() { w.setHeld(!isResting && !w.hasEnded) })
	}
}

// end frees the worker for good. The pool learns from a timed call, unless it was cancelled.
func (w *worker) end(call ended) {
	if w.use == nil {
		return
	}
	var borrowed *slot
	w.use.pool.change(func() {
		w.hasEnded = true
		w.setDecided()
		w.replaceOuter(1) // The rule must not see the outer guard as another call.
		w.setHeld(false)
		if call.took != 0 && call.Result != Cancelled {
			w.use.recordEnd(w.request, call)
		}
		w.replaceOuter(-1)
		borrowed, w.slot = w.slot, nil
	})
	borrowed.takeBack()
}

// returnSlot lets another call use the slot, also that of an outer guard, while this one stays open.
func (w *worker) returnSlot() {
	if w.use == nil {
		return
	}
	var borrowed *slot
	w.use.pool.change(func() {
		w.setHeld(false)
		borrowed, w.slot, w.hasReturnedSlot = w.slot, nil, true
	})
	borrowed.takeBack()
}

// attach needs the pool's mutex, as do the methods below.
func (w *worker) attach(u *poolUse, request *scope.Call) {
	// An ample pool of the default size saves the cost of counting by request.
	if w.use, w.request = u, nil; request != nil && (u.pool.isStated() || !u.isAmple(u.pool.total.Load())) {
		w.request = request
	}
	for w.sibling = w.outer; w.sibling != nil && w.sibling.use.service != u.service; {
		w.sibling = w.sibling.outer
	}
}

func (w *worker) endAdmission(isAllowed bool) {
	if s := w.lender(); isAllowed && s != nil && !s.isLent {
		w.occupy(s)
	}
	if w.isUndecided = isAllowed && !w.slot.countsFor(w.use); w.isUndecided {
		w.use.undecided++
	}
	w.setHeld(isAllowed)
	w.replaceOuter(-1)
}

func (w *worker) setDecided() {
	if w.isUndecided {
		w.isUndecided = false
		w.use.undecided--
	}
}

func (w *worker) setHeld(isHeld bool) {
	if w.isHeld == isHeld {
		return
	}
	change := int64(-1)
	if w.isHeld = isHeld; isHeld {
		change = 1
	}
	w.use.addHeld(change)
	w.request.Count(scope.Counts{InFlight: change}, &w.use.scopes)
	if w.inner == 0 {
		w.countInPool(change)
	}
	if w.slot.countsFor(w.use) {
		w.use.idleSlots -= change
	} else if w.hasReturnedSlot {
		w.use.stalledStreams += change
	}
	if w.innerSiblings > 0 {
		w.use.service.rest.Add(-change)
	} else {
		w.request.Count(scope.Counts{InFlight: change}, &w.use.service.scopes)
	}
	w.replaceOuter(int32(change))
}

func (w *worker) countInPool(change int64) {
	w.use.pool.total.Add(change)
	w.request.Count(scope.Counts{InFlight: change}, &w.use.pool.scopes)
}

// replaceOuter adds this call to the inner ones of the guards around it, or removes it.
func (w *worker) replaceOuter(change int32) {
	if outer := w.outer; outer != nil {
		if outer.isHeld && min(outer.inner, outer.inner+change) == 0 {
			outer.countInPool(int64(-change))
		}
		outer.inner += change
	}
	if outer := w.sibling; outer != nil {
		if outer.isHeld && min(outer.innerSiblings, outer.innerSiblings+change) == 0 {
			w.use.service.rest.Add(int64(-change))
			outer.request.Count(scope.Counts{InFlight: int64(-change)}, &w.use.service.scopes)
		}
		outer.innerSiblings += change
	}
}
