package breakerd

// The attempts of a repeatable choice.

import (
	"context"
	"slices"
)

// Repeatable returns a handle with which [Choose] and [ChooseInOrder] make at most one more attempt, on another
// instance, as soon as the first attempt has failed or is late. The handle shares all state with s, and does not affect
// [Do]. Use it only for reads, or writes with an idempotency key.
//
// An attempt is late if it takes clearly longer than the service's recent successful ones. A second attempt is made
// only if the breaker is closed and the budget of [Retries] allows it, and it never waits for a worker or a permit.
// There is none after an ignored answer, throttling, a Retry-After or a rejection. Unless the second attempt succeeds,
// the caller gets the result of the first. A repeatable call inside an attempt runs only once.
//
// Each attempt runs in its own goroutine, so the function must be safe for concurrent use, and return its result
// instead of storing it. The context of the losing attempt is cancelled, and the caller does not wait for that attempt.
// Its result is closed if it is an [*net/http.Response] or has a Close method.
//
// A panic or [runtime.Goexit] in either attempt cancels the other, and continues in the caller's goroutine. The client
// logs the panic's original stack. If the losing attempt panics after the call has returned, the panic is only logged.
func (s *Service) Repeatable() *Service {
	return &Service{agent: s.agent, name: s.name, wait: s.wait, isRepeatable: true}
}

type choiceRepeater[T any] struct {
	first   *choice
	call    func(context.Context, string) (T, error)
	isTrial bool // It is never late, or a repaired instance that is slower than its backup could not recover.
}

func repeatChoice[T any](ctx context.Context, c *choice, call func(context.Context, string) (T, error)) (result T, err error) {
	permit, err := c.service.admit(ctx, c)
	if err != nil {
		return result, err
	}
	r := choiceRepeater[T]{first: c, call: call}
	first := r.attemptWith(permit)
	r.isTrial = c.isOrdered && c.hasFailingInstance()
	return repeat(ctx, c.service, first, repeater[T]{r.findPlace, r.attemptWith})
}

func (c *choice) hasFailingInstance() bool {
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	w := c.table.currentWeights()
	return w.of(c.instance.name).isFailing || w.isLocal && c.instance.failures >= failingAfter
}

func (r choiceRepeater[T]) findPlace(isLate bool) (*choice, bool) {
	c := r.first
	if isLate && (r.isTrial || !c.awaitsAnswer()) {
		return nil, false
	}
	other := &choice{caller: c.caller, service: c.service, table: c.table, rival: c.instance}
	other.isOrdered, other.ignoresOut = c.isOrdered, c.ignoresOut
	other.offered = slices.Clone(c.offered) // Its admission may outlast the call.
	return other, other.pick(filter{at: now()})
}

func (r choiceRepeater[T]) attemptWith(permit *permitState) *attempt[T] {
	c := permit.choice.Load()
	c.start()
	instance := c.offered[c.index] // The caller may reuse its list before a loser begins.
	return &attempt[T]{permit: permit, parent: permit.context(), call: func(ctx context.Context, outcome *ended) (T, error) {
		result, err := runAllowed(ctx, c.service, nil, permit, func(ctx context.Context) (T, error) { return r.call(ctx, instance) }, outcome)
		if response := responseIn(&result); response != nil {
			permit.attempt.Load().noteAnswer(outcome.Outcome, response.Header)
		}
		// The function has accepted a failure, which is worth neither a second attempt nor cancelling the first.
		if outcome.Result == Success && permit.endsWithInnerFailure() {
			outcome.Result = Failure
			permit.attempt.Load().isFinal.Store(true)
		}
		return result, err
	}}
}

func (p *permitState) endsWithInnerFailure() bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.hasInnerFailure && p.pending == nil && !p.isLent
}
