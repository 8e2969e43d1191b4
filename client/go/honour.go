package breakerd

// The inner calls of a running guard are allowed, so that a trip cannot reject the rollback of a transaction.

import (
	"context"
	"sync/atomic"
	"time"
)

const honouredFailuresMax = 10

// honour follows the honoured calls of an outer permit: those that would have been rejected without it.
type honour struct {
	failures atomic.Int32
	isInUse  atomic.Bool // Whether the latest inner call was one.
}

// applies returns false once the outer permit is spent, and for nil.
func (h *honour) applies() bool {
	return h != nil && h.failures.Load() < honouredFailuresMax
}

func (h *honour) record(terms *terms, call ended) {
	switch {
	case !h.applies():
	case call.Result == Success || call.Result == Ignored:
		h.failures.Store(0)
	case terms.isHonoured && call.isFailure():
		h.failures.Add(1)
	}
}

// sharedHonour returns the state that a permit shares with its borrowers of the same name.
func (p *permitState) sharedHonour() *honour {
	if p.own.honour != nil {
		return p.own.honour
	}
	return &p.honour
}

// wasHonoured returns whether only an outer permit has allowed the latest call with this context.
func (s *Service) wasHonoured(ctx context.Context) bool {
	for p, _ := ctx.Value(permitKey{}).(*permitState); p != nil; p = p.enclosing {
		p.mutex.Lock()
		isRunning := !p.hasEnded
		p.mutex.Unlock()
		if isRunning && p.service.agent == s.agent && isBelow(p.service.name, s.name) {
			return p.sharedHonour().isInUse.Load()
		}
	}
	return false
}

// acquireHonoured allows an inner call that has a worker, unless the agent answers that the breaker is forced open.
func (l *link) acquireHonoured(ctx context.Context, t *tally, into *grant) error {
	// While retries are forbidden, asking would make the agent count a rejection.
	if d := t.decision.Load(); d.allowsAll() {
		into.terms, into.ledger, into.began = &d.terms, t, t.allow(d.timesAll)
	} else if d == nil || d.mayRetry {
		if err := l.askOnce(ctx, t, into); err != nil {
			into.worker.end(ended{})
			return err
		}
	}
	if into.terms == nil {
		into.terms = &terms{timeout: time.Duration(t.timeout.Load()), isHonoured: true}
		into.ledger, into.began = t, t.allow(true)
	}
	into.send()
	return nil
}

// askOnce leaves the grant empty if the call is rejected. Only an operator's rejection is an error.
func (l *link) askOnce(ctx context.Context, t *tally, into *grant) error {
	if ctx.Err() != nil {
		return nil
	}
	switch answer := l.sendAcquire(ctx, t, into, 0, 0); {
	case answer.text(0) == "granted":
		t.acceptPermit(answer, into)
		t.waitForDrill(ctx, answer.duration(1))
	case answer.text(0) == "rejected":
		if rejection := answer.rejection(2); State(rejection.State) == StateForcedOpen {
			return &rejection
		}
	case ctx.Err() != nil:
		return ctx.Err()
	default:
		_ = l.decideLocally(t, answer, into)
	}
	return nil
}
