package breakerd

import (
	"context"
	"errors"
	"net/http"
)

// Do runs call unless the service's breaker rejects it, and reports the outcome. A rejection is a [*RejectedError].
//
// An error is classified by [OutcomeOfError], and an [*http.Response] by its status. The context of call ends at the
// policy's timeout. Pass it on, so that nested guards share this call's permit.
func Do[T any](ctx context.Context, service *Service, call func(context.Context) (T, error)) (result T, err error) {
	outcome := Outcome{Result: Failure, Kind: "panic"}
	if plain := service.beginPlain(ctx); plain != nil {
		defer plain.report(&outcome)
		result, err = call(plain)
		outcome = outcomeOf(ctx, responseIn(&result), err)
		return result, err
	}
	permit, err := service.Acquire(ctx)
	if err != nil {
		return result, err
	}
	ctx, cancel := permit.Context(), func() {}
	if timeout := permit.Timeout(); timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, timeout)
	}
	defer func() { permit.Report(outcome); cancel() }()
	result, err = call(ctx)
	response := responseIn(&result)
	outcome = outcomeOf(ctx, response, err)
	if permit.Timeout() > 0 && err == nil && response != nil && response.Body != nil {
		// The caller still has to read the body.
		response.Body, cancel = &body{ReadCloser: response.Body, ctx: ctx, permit: permit, cancel: cancel}, func() {}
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

func outcomeOf(ctx context.Context, response *http.Response, err error) Outcome {
	if err == nil && response != nil {
		return OutcomeOfStatus(response.StatusCode, response.Header)
	}
	// net/http returns the cause of a cancellation, such as the error of another goroutine in an errgroup.
	if err != nil && ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) && !isRejection(err) {
		return OutcomeOfError(ctx.Err())
	}
	return OutcomeOfError(err)
}

// DoWithFallback is like [Do], but returns the result of fallback if the call is rejected or fails. Errors that do not
// count against the service, such as a 404 or a cancelled context, are returned as they are.
func DoWithFallback[T any](
	ctx context.Context, service *Service, call func(context.Context) (T, error), fallback func(error) (T, error),
) (T, error) {
	result, err := Do(ctx, service, call)
	if err == nil {
		return result, nil
	}
	var rejected *RejectedError
	if !errors.As(err, &rejected) && !outcomeOf(ctx, nil, err).isFailure() {
		return result, err
	}
	result, err = fallback(err)
	if rejected == nil || rejected.Code != "drill" {
		service.agent.fellBack(service.name, err == nil)
	}
	return result, err
}
