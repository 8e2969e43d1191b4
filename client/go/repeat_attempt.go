package breakerd

// One attempt of a repeatable call: its goroutine, its result, and how it is reported if it loses.

import (
	"context"
	"io"
	"math"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	callparts "example.com/breakerd/internal/call"
)

// attemptState is what the guards inside an attempt share. It must not refer to the attempt's context, which follows its
// parent for as long as it is reachable.
type attemptState struct {
	permit      *permitState
	isLost      atomic.Bool
	isOvertaken atomic.Bool // It has lost to a later attempt.
	isFinal     atomic.Bool // Its failure must not be repeated.
}

// isInAttempt returns whether a call further out does the repeating.
func isInAttempt(ctx context.Context) bool {
	p, _ := ctx.Value(permitKey{}).(*permitState)
	return p != nil && p.attempt.Load() != nil
}

// noteAnswer obeys a service that asks for fewer calls. The receiver and the header may be nil.
func (a *attemptState) noteAnswer(outcome Outcome, header http.Header) {
	if a != nil && (outcome.Result == Throttled || outcome.RetryAfter > 0 || header["Retry-After"] != nil) {
		a.isFinal.Store(true)
	}
}

// hasLost returns whether the call is an attempt that has lost, or was cancelled with one.
func (p *permitState) hasLost() bool {
	a := p.attempt.Load()
	return a != nil && a.isLost.Load() && (a.permit == p || p.parent.Err() != nil)
}

// endChoice reports the call for its instance. A call inside a loser is not blamed, because it may only just have begun.
func (p *permitState) endChoice(c *choice, call ended) {
	if p.hasLost() {
		a := p.attempt.Load()
		c.lose(a.permit == p && a.isOvertaken.Load())
	} else {
		c.end(call)
	}
}

// attempt is an allowed call.
type attempt[T any] struct {
	permit *permitState
	parent context.Context
	// call makes and reports the call, and stores its outcome.
	call     func(ctx context.Context, outcome *ended) (T, error)
	balanced *balancedCall // Nil unless it is an HTTP request.

	state   *attemptState
	ctx     *callparts.TimeoutContext
	began   time.Duration
	isTaken bool // Whether the caller's goroutine has received the fields below.

	value       T
	err         error
	outcome     ended
	hasReturned bool
	panicked    any // Nil after runtime.Goexit.
}

// start sends the attempt to results when it ends, or discards it if the whole call is over by then.
func (a *attempt[T]) start(results chan<- *attempt[T], over <-chan struct{}) {
	a.state, a.ctx, a.began = &attemptState{permit: a.permit}, callparts.WithoutTimer(a.parent), now()
	a.permit.attempt.Store(a.state)
	go func() {
		defer func() {
			// The caller gets the value unchanged, which loses this stack.
			if a.panicked = recover(); a.panicked != nil && a.panicked != http.ErrAbortHandler {
				a.permit.service.agent.log().Error("breakerd: an attempt of a repeatable call panicked",
					"service", a.permit.service.name, "panic", a.panicked, "stack", string(debug.Stack()))
			}
			select {
			case results <- a:
			case <-over:
				a.closeValue()
			}
		}()
		a.value, a.err = a.call(a.ctx, &a.outcome)
		a.outcome, a.hasReturned = a.outcome.since(a.began), true
	}()
}

func (a *attempt[T]) mayBeRepeated() bool {
	return isUnserved(a.outcome.Outcome, a.err) && !a.state.isFinal.Load()
}

// deliver ends as the attempt has, in the caller's goroutine.
func (a *attempt[T]) deliver() (T, error) {
	if a.ctx.Lift(); a.panicked != nil {
		panic(a.panicked)
	} else if !a.hasReturned {
		runtime.Goexit()
	}
	return a.value, a.err
}

// drop cancels the attempt. It reports a running one at once, because that may ignore its context.
func (a *attempt[T]) drop(isOvertaken bool) {
	a.state.isOvertaken.Store(isOvertaken && !a.isTaken)
	a.state.isLost.Store(true)
	if !a.isTaken {
		a.balanced.end(notSent)
		a.permit.end(notSent)
	} else if response, _ := any(a.value).(*http.Response); response != nil && a.balanced != nil {
		// net/http drains a short body after Close. The retired connection would then return to the pool, and make the next
		// call dial twice. Nobody else sees this response.
		response.ContentLength = math.MaxInt64
	}
	if a.ctx.Interrupt(context.Canceled); a.isTaken {
		a.closeValue()
	}
}

func (a *attempt[T]) closeValue() {
	defer ignorePanic() // It may be a nil pointer.
	switch value := any(a.value).(type) {
	case *http.Response:
		_ = value.Body.Close()
	case io.Closer:
		_ = value.Close()
	case interface{ Close() }:
		value.Close()
	}
}
