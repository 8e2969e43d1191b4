package breakerd

import "time"

// streamWait is how long an open stream or body may hold the permit of a recovering service.
const streamWait = time.Second

// hangMemory is how long a hanging stream is remembered.
// It is shorter than a probe's lease, so that quiet streams cannot hold the probes twice.
const hangMemory = 25 * time.Second

// provisional is the outcome so far of a call that may stay open.
type provisional struct {
	ended
	since      time.Duration
	method     string
	mayBeQuiet bool // A stream whose silence is no sign of a hang.
}

// expectStream returns whether the call rests until it has a response.
func (p *permitState) expectStream(method string) bool {
	p.mutex.Lock()
	t := p.grant.tally()
	p.mutex.Unlock()
	mayBeQuiet := t == nil || !t.streams.IsPrompt(method)
	if mayBeQuiet {
		p.nearestChoice().rest(true)
	}
	p.watch(&provisional{p.soFar(Outcome{Result: Cancelled}, 0), now(), method, mayBeQuiet})
	return mayBeQuiet
}

func (p *permitState) responded() {
	p.watch(&provisional{ended: p.soFar(Outcome{Result: Success}, 0), since: now()})
}

func (p *permitState) established() {
	p.nearestChoice().rest(false)
	call := p.soFar(Outcome{Result: Success}, 0)
	p.mutex.Lock()
	p.noteResponse()
	if p.provisional != nil && p.provisional.Result == Success {
		call = p.provisional.ended
	}
	g, hasEnded := p.grant, p.hasEnded
	p.mutex.Unlock()
	// An enclosing guard may run for as long as the stream.
	if !hasEnded && g.isRecovering() {
		g.settle(&call)
	}
	p.end(call)
}

// noteResponse records how long an expected stream took to respond. The caller holds the mutex.
func (p *permitState) noteResponse() {
	if t := p.grant.tally(); t != nil && !p.hasEnded && p.provisional != nil && p.provisional.Result == Cancelled {
		t.streams.Record(p.provisional.method, now()-p.provisional.since-time.Duration(p.queueTime.Load()))
	}
}

func (p *permitState) watch(call *provisional) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.hasEnded {
		return
	}
	if call.Result == Success {
		p.noteResponse()
		if p.answersItself() {
			// A deferred Close ends the call only after the request's later calls.
			noteProgress(p.own.request, p.service, p.terms, call.ended)
		}
	}
	p.provisional = call
	p.grant.setResting(call.Result == Success || call.mayBeQuiet)
	if g := p.grant; g.isRecovering() {
		time.AfterFunc(streamWait, func() {
			p.mutex.Lock()
			isUnchanged := !p.hasEnded && p.provisional == call
			p.mutex.Unlock()
			if isUnchanged && int64(now()) >= g.tally().streamsHangUntil.Load() {
				g.settle(&call.ended)
			}
		})
	}
}

// holdsSlot returns whether the call has a permit of a closed breaker. That of a recovering one is left to watch, which
// reports it even inside another guard.
func (p *permitState) holdsSlot() bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.terms.isPermit && !p.grant.isRecovering()
}

// setWaiting sets whether the call waits for the service, and is therefore in flight.
func (p *permitState) setWaiting(isWaiting bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if !p.hasEnded {
		p.grant.setResting(!isWaiting || p.provisional != nil && p.provisional.mayBeQuiet)
	}
}

// soFar returns the call without the caller's time and the queue. It limits the latency of a success, which the agent would
// count as a timeout beyond the policy's.
func (p *permitState) soFar(outcome Outcome, callersTime time.Duration) ended {
	call := ended{Outcome: outcome}
	if p.began != 0 {
		call = call.since(p.began + callersTime + time.Duration(p.queueTime.Load()))
	}
	if p.terms.timeout > 0 && outcome.Result == Success {
		call.took = min(call.took, p.terms.timeout)
	}
	return call
}

// noteHang remembers if the provisional outcome would have hidden a hanging service. The caller holds the mutex.
func (p *permitState) noteHang(call ended) {
	if p.provisional == nil || p.hasEnded || call.countsAs == Cancelled || call.Result != Timeout && call.Result != Abandoned {
		return
	}
	if t := p.grant.tally(); t != nil && now()-p.provisional.since >= streamWait {
		t.streamsHangUntil.Store(int64(now() + hangMemory))
	}
}

// setResting sets whether the call is open without waiting for the service. The agent would take it for a hang.
func (g *grant) setResting(isResting bool) {
	if g != nil {
		g.worker.setResting(isResting)
	}
	switch t := g.tally(); {
	case t == nil || g.terms.isPermit:
	case isResting && g.state.CompareAndSwap(grantWaiting, grantResting):
		t.addInFlight(-1)
	case !isResting && g.state.CompareAndSwap(grantResting, grantWaiting):
		t.addInFlight(1)
	}
}

// tally returns nil without a grant, and for that of a fake.
func (g *grant) tally() *tally {
	if g == nil {
		return nil
	}
	t, _ := g.ledger.(*tally)
	return t
}

// isRecovering returns whether the grant is a probe or a call in a ramp.
func (g *grant) isRecovering() bool {
	t := g.tally()
	if t == nil || !g.terms.isPermit && !g.terms.isProbe() {
		return false
	}
	d := t.decision.Load()
	return !g.terms.mayRetry || d != nil && (d.rejection.State == "half_open" || d.rejection.State == "ramping")
}
