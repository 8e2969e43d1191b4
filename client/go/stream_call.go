package breakerd

// Reports the call of an HTTP stream: at its headers or later, and through the guards around it.

import "time"

// streamCall is the call of one stream. The mutex of its watch guards it.
type streamCall struct {
	permit   *permitState
	grant    *grant        // Nil if the call had ended before its headers.
	balanced *balancedCall // Nil without Balance.
	answer   ended         // The success, with the time to the headers.

	isDeferred, isInFlight    bool
	isRecovering, awaitsGuard bool // Of a deferred call, at its headers.
}

func beginStreamCall(p *permitState, balanced *balancedCall) streamCall {
	p.nearestChoice().rest(false)
	balanced.beginStream()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return streamCall{permit: p, grant: p.grant, balanced: balanced, answer: p.soFar(Outcome{Result: Success}, 0)}
}

// tellGuards lets the related guards around the stream note their failure, and its lenders report that with its grant.
func (c *streamCall) tellGuards(streams *eventStreams) {
	isLender := true
	for p := c.permit; p.outer != nil; p = p.outer {
		p.outer.mutex.Lock()
		p.outer.innerStreams = streams
		if isLender = isLender && p.borrows && !p.outer.hasEnded; isLender {
			p.outer.grant = c.grant
		}
		p.outer.mutex.Unlock()
	}
}

// establish ends the call at its headers.
func (c *streamCall) establish() {
	c.balanced.end(c.answer)
	c.permit.established()
}

// postpone keeps the call open, but not in flight. Only that of a recovering service keeps its permit.
func (c *streamCall) postpone(isRecovering, awaitsGuard bool) {
	c.isDeferred, c.isRecovering, c.awaitsGuard = true, isRecovering, awaitsGuard
	p, g := c.permit, c.grant
	p.mutex.Lock()
	p.noteResponse()
	if p.provisional = nil; p.answersItself() {
		noteProgress(p.own.request, p.service, p.terms, c.answer)
	}
	p.mutex.Unlock()
	if g.setResting(true); isRecovering {
		return
	}
	if g.terms.isPermit && g.state.CompareAndSwap(grantWaiting, grantReturned) {
		g.ledger.report(g.terms, ended{Result: Cancelled})
	}
	g.worker.returnSlot()
}

func (c *streamCall) setInFlight(isInFlight bool) {
	if c.isInFlight == isInFlight {
		return
	}
	c.isInFlight = isInFlight
	c.grant.worker.setResting(!isInFlight)
	switch t := c.grant.tally(); {
	case t == nil || c.isRecovering && c.grant.terms.isPermit: // The agent counts a permit itself.
	case isInFlight:
		t.addInFlight(1)
	default:
		t.addInFlight(-1)
	}
}

// end ends a deferred call.
func (c *streamCall) end(call ended) {
	c.isDeferred = false
	c.balanced.end(call)
	c.permit.end(call)
}

// stall reports a timeout. After a success, that is a further report, unless a guard has yet to report the call.
func (c *streamCall) stall(wait time.Duration) {
	call := ended{Result: Timeout, took: c.answer.took + wait}
	if c.isDeferred {
		c.end(call)
		return
	}
	g := c.grant
	call = g.excuse(call)
	if c.balanced.addStall(call); c.permit.withOpenLender(func(*permitState) {}) {
		return
	}
	c.permit.nearestChoice().failInside(call)
	reported := g.terms
	if reported.isPermit {
		reported = &terms{}
	}
	if t := g.tally(); t != nil {
		t.addInFlight(1)
	}
	g.ledger.report(reported, call)
}

// settleAfter reports a success that a guard still holds by then.
func (c *streamCall) settleAfter(wait time.Duration) {
	p, g := c.permit, c.grant
	if g.state.Load() == grantUsed {
		return
	}
	time.AfterFunc(wait, func() {
		p.withOpenLender(func(guard *permitState) {
			if !guard.isLent && guard.grant == g && guard.pending != nil {
				g.settle(guard.pending)
			}
		})
	})
}

// withOpenLender holds the mutex of the nearest running guard that shares this permit, and returns whether there is one.
func (p *permitState) withOpenLender(use func(*permitState)) (isOpen bool) {
	for ; p.borrows && !isOpen; p = p.outer {
		p.outer.mutex.Lock()
		if isOpen = !p.outer.hasEnded; isOpen {
			use(p.outer)
		}
		p.outer.mutex.Unlock()
	}
	return isOpen
}
