package breakerd

import (
	"context"
	"sync/atomic"
	"time"

	"example.com/breakerd/internal/scope"
)

// plainCall is the context of the most common call: one that the copy of the decision allows, with no guard around it.
// Allocating a whole permitState costs more than the rest of such a call, so it gets one only when an inner guard asks.
type plainCall struct {
	context.Context
	service  *Service
	decision *decision
	choice   *choice
	request  *scope.Call
	began    time.Duration
	permit   atomic.Pointer[permitState]
}

// endedPermit marks a call that has ended.
var endedPermit = &permitState{service: &Service{}, hasEnded: true}

// takePlain takes a worker if the copy of the decision allows a call and the pool is ample. The copy may be nil.
func (t *tally) takePlain(d *decision) bool {
	return d.allowsAll() && !t.needsConfirmation() && t.use.takePlain()
}

// beginPlain returns nil if the call needs a permitState.
func (s *Service) beginPlain(ctx context.Context, choice *choice) *plainCall {
	t := s.tally.Load()
	if t == nil || s.wait > 0 || choice.needsOwnPermit() || t.retries.Load() != nil {
		return nil
	}
	d := t.decision.Load()
	if d == nil || d.timeout != 0 || ctx.Err() != nil || ctx.Value(permitKey{}) != nil || !t.takePlain(d) {
		return nil
	}
	request := scope.Begin(ctx, s.agent, s.name, nil)
	t.use.joinPlain(request)
	return &plainCall{Context: ctx, service: s, decision: d, choice: choice, request: request, began: t.allow(d.timesAll)}
}

func (c *plainCall) Value(key any) any {
	if _, ok := key.(permitKey); !ok {
		return c.Context.Value(key)
	}
	if c.permit.Load() == nil {
		p := &permitState{parent: c.Context, service: c.service, terms: &c.decision.terms, began: c.began}
		p.grant = &grant{service: c.service.name, terms: p.terms, ledger: c.decision.tally, began: c.began, worker: c.worker()}
		p.own.request = c.request
		p.choice.Store(c.choice)
		c.permit.CompareAndSwap(nil, p)
	}
	return c.permit.Load()
}

func (c *plainCall) worker() worker {
	u := &c.decision.tally.use
	return worker{use: u, request: u.plainRequest(c.request), isHeld: true}
}

func (c *plainCall) report(call *ended) {
	if p := c.permit.Swap(endedPermit); p != nil {
		p.end(call.since(c.began))
		return
	}
	if c.choice != nil {
		c.choice.end(*call)
	}
	if c.began == 0 && call.Result == Success {
		c.decision.tally.countSuccess(c.decision)
		c.decision.tally.use.releasePlain(c.request)
	} else {
		w := c.worker()
		w.end(c.decision.tally.report(&c.decision.terms, call.since(c.began)))
	}
	if c.request != nil {
		noteProgress(c.request, c.service, &c.decision.terms, call.since(c.began))
	}
}

// endPlainSuccess ends a [Permit] as a plainCall ends, without the mutexes that all calls share. It returns false, and does
// nothing, unless the call is untimed and concerns only its own grant.
func (p *permitState) endPlainSuccess() bool {
	if p.began != 0 || p.watched != nil || p.own.request != nil {
		return false
	}
	p.mutex.Lock()
	d := p.plain
	if d == nil || p.hasEnded || p.provisional != nil || p.choice.Load() != nil {
		p.mutex.Unlock()
		return false
	}
	p.hasEnded = true
	p.own.state.Store(grantUsed)
	p.mutex.Unlock()
	d.tally.noteOutcome(Outcome{Result: Success})
	d.tally.countSuccess(d)
	d.tally.use.releasePlain(nil)
	return true
}
