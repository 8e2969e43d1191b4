package breakerd

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"reflect"
	"time"

	"example.com/breakerd/internal/base"
	callparts "example.com/breakerd/internal/call"
)

// Do runs call unless the service's breaker rejects it, and reports the outcome. A rejection is a [*RejectedError].
//
// An error is classified by [OutcomeOfError], and an [*http.Response] by its status.
//
// The context that call receives ends at the policy's timeout, unless call has returned by then. Pass that context on,
// so that nested guards share this call's permit and worker. Rows, transactions, bodies and streams stay usable after
// call has returned. For results of such types, the context's Deadline does not show the policy's timeout.
//
// A nested guard for the same service or a parent is neither rejected nor delayed by a trip or a limit, so that a
// transaction can still be rolled back. This exemption does not apply to a nested guard that runs in parallel with
// another, or to a breaker that is forced open. It ends after ten consecutive failures of calls that would otherwise
// have been rejected.
//
// If the context ends during the call, and a driver reports that with an error of its own, the call counts as if it had
// returned the context's error. If the context had already ended before the call, the call is not counted. A panic is a
// failure. [http.ErrAbortHandler] is not counted, as an error or as a panic, unless the context has ended.
func Do[T any](ctx context.Context, service *Service, call func(context.Context) (T, error)) (T, error) {
	var outcome ended
	return guard(ctx, service, nil, call, &outcome)
}

// DoWithFallback is like [Do], but returns the result of fallback if the call is rejected, fails, or is cancelled by a
// timer inside call. Errors that do not count against the service, such as a 404, a duplicate key or the cancellation
// of ctx, are returned as they are.
//
// If call ends with a cancellation after 50 ms or more, although ctx has not ended, the cause is assumed to be such a
// timer. The call then counts as abandoned, and the fallback runs. With lib/pq, this also applies to a query that ends
// at a deadline set inside call.
func DoWithFallback[T any](
	ctx context.Context, service *Service, call func(context.Context) (T, error), fallback func(error) (T, error),
) (T, error) {
	var outcome ended
	setOnce(&service.agent.fallbacks(service).hasFunction)
	began := now()
	result, err := guard(ctx, service, nil, call, &outcome)
	if err == nil || !needsFallback(ctx, err, outcome, began) {
		return result, err
	}
	return fallBack(service, err, fallback)
}

// guard implements [Do], and stores the call's outcome. The choice may be nil.
func guard[T any](
	ctx context.Context, service *Service, choice *choice, call func(context.Context) (T, error), outcome *ended,
) (result T, err error) {
	if plain := service.beginPlain(ctx, choice); plain != nil {
		return runAllowed(plain, service, plain, nil, call, outcome)
	}
	permit, err := service.admit(ctx, choice)
	if err != nil {
		outcome.Outcome = OutcomeOfError(err)
		return result, err
	}
	return runAllowed(permit.context(), service, nil, permit, call, outcome)
}

// runAllowed makes and reports a call that is either plain or has a permit.
func runAllowed[T any](
	ctx context.Context, service *Service, plain *plainCall, permit *permitState, call func(context.Context) (T, error), outcome *ended,
) (result T, err error) {
	if permit != nil && permit.terms.timeout > 0 && !endsWithin(ctx, permit.terms.timeout) {
		limited := callparts.WithTimeout(ctx, permit.terms.timeout, !base.StaysOpen(reflect.TypeFor[T]()))
		defer limited.Lift()
		ctx = limited
	}
	defer func() {
		if outcome.Result == "" {
			// Only recover shows the reason. It is nil for runtime.Goexit.
			reason := recover()
			if outcome.Outcome = outcomeOfPanic(ctx, reason); reason != nil {
				defer panic(reason)
			}
		}
		if plain != nil {
			plain.report(outcome)
		} else {
			permit.end(outcome.since(permit.began))
		}
	}()
	if result, err = call(ctx); err != nil {
		if plain != nil {
			*outcome = service.classifyCall(ctx, err, plain.permit.Load())
		} else {
			*outcome = service.classifyCall(ctx, err, permit)
		}
	} else if response := responseIn(&result); response != nil {
		outcome.Outcome = OutcomeOfStatus(response.StatusCode, response.Header)
		outcome.status = ignoredHTTP(outcome.Outcome, response.StatusCode)
	} else {
		outcome.Result = Success
	}
	return result, err
}

// responseIn takes a pointer, because converting the result itself would allocate.
func responseIn(result any) *http.Response {
	if response, ok := result.(**http.Response); ok {
		return *response
	}
	return nil
}

// classifyCall is like classify, but also uses what has happened inside the call. The permit may be nil.
func (s *Service) classifyCall(ctx context.Context, err error, permit *permitState) ended {
	outcome := s.classify(ctx, err)
	if permit != nil && permit.observer != nil {
		outcome.attribution = attributionOf(ctx, err, nil, 0)
	}
	result := permit.callersResult(err)
	if result == Cancelled || !outcome.isChosen && (result == Timeout || result == Abandoned && outcome.Result == Failure) {
		return ended{Result: result}
	}
	return outcome
}

// classify returns the outcome of a call that has returned an error.
func (s *Service) classify(ctx context.Context, err error) ended {
	outcome, chain := OutcomeOfError(err), causes(err)
	isCause, isChosen := false, false
	for _, cause := range chain {
		// net/http returns the cause of a cancellation, such as the error of another goroutine in an errgroup.
		isCause = isCause || isSame(cause, context.Cause(ctx))
		if chosen, ok := cause.(*classifiedError); ok && !isCause {
			isChosen = s.accepts(chosen.outcome) || isChosen
		}
	}
	if isChosen || outcome.Result == Cancelled {
		return ended{Outcome: outcome, isChosen: isChosen}
	}
	result := interruption(ctx)
	isPoolTimeout := result == Timeout && outcome.Kind == poolTimeout
	if result != "" && !isPoolTimeout && (isCause || outcome.mayBeInterruption()) {
		return ended{Result: result}
	}
	return ended{Outcome: outcome, classes: classesOf(outcome, chain), status: ignoredStatus(outcome, err)}
}

// outcomeOfPanic allows for handlers that abort their response, as httputil.ReverseProxy does when its client has left.
func outcomeOfPanic(ctx context.Context, reason any) Outcome {
	if err, ok := reason.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		return Outcome{Result: cmp.Or(interruption(ctx), Cancelled)}
	}
	if ctx.Err() == context.Canceled {
		return Outcome{Result: Abandoned}
	}
	return Outcome{Result: Failure, Kind: "panic"}
}

// interruption returns the result of a call that its context has ended. It is empty if the context is still valid.
func interruption(ctx context.Context) Result {
	switch err := ctx.Err(); {
	// A socket's copy of the deadline may expire before the context does.
	case err == context.DeadlineExceeded || err == nil && endsWithin(ctx, 0):
		return Timeout
	case err == nil:
		return ""
	case isRejection(context.Cause(ctx)):
		return Cancelled
	default:
		return Abandoned
	}
}

func endsWithin(ctx context.Context, wait time.Duration) bool {
	deadline, hasDeadline := ctx.Deadline()
	return hasDeadline && time.Until(deadline) <= wait
}
