package breakerd

import (
	"context"
	"sync/atomic"
	"time"
)

// plainCall is the context of the most common call: one that the copy of the decision allows, with no guard around it.
// Allocating a whole Permit costs more than the rest of such a call, so it gets one only when an inner guard asks.
type plainCall struct {
	context.Context
	service *Service
	tally   *tally
	terms   *terms
	began   time.Duration
	permit  atomic.Pointer[Permit]
}

// endedPermit marks a call that has ended.
var endedPermit = &Permit{service: &Service{}, hasEnded: true}

// beginPlain returns nil if the call needs a Permit.
func (s *Service) beginPlain(ctx context.Context) *plainCall {
	t := s.tally.Load()
	if t == nil {
		return nil
	}
	d := t.decision.Load()
	if d == nil || d.share != allCalls || d.permits != "none" || d.timeout != 0 || ctx.Err() != nil || ctx.Value(permitKey{}) != nil {
		return nil
	}
	return &plainCall{Context: ctx, service: s, tally: t, terms: &d.terms, began: t.allow(d.timesAll)}
}

func (c *plainCall) Value(key any) any {
	if _, ok := key.(permitKey); !ok {
		return c.Context.Value(key)
	}
	if c.permit.Load() == nil {
		p := &Permit{parent: c.Context, service: c.service, terms: c.terms, began: c.began}
		p.grant = &grant{service: c.service.name, terms: c.terms, ledger: c.tally, began: c.began}
		c.permit.CompareAndSwap(nil, p)
	}
	return c.permit.Load()
}

func (c *plainCall) report(call *ended) {
	if p := c.permit.Swap(endedPermit); p != nil {
		p.end(call.since(c.began))
	} else {
		c.tally.report(c.terms, call.since(c.began))
	}
}
