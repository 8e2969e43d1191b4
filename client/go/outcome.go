package breakerd

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Result says how a call ended.
type Result string

// The results of a call. Failure, Timeout and Throttled count against the service.
const (
	Success   Result = "success"
	Failure   Result = "failure"
	Timeout   Result = "timeout"
	Throttled Result = "throttled"
	Ignored   Result = "ignored"   // The outcome says nothing about the service's health.
	Cancelled Result = "cancelled" // The call was not made.
	Abandoned Result = "abandoned" // The caller stopped waiting. The agent decides whether that is a timeout.
)

// Outcome describes how a call ended, as it is reported to the agent.
type Outcome struct {
	Result Result
	// Kind names a failure or a database's error, such as "connect", "http_503" or "sql_23505".
	Kind string
	// OwnFault marks a failure of this host, such as a missing route. Other hosts do not count it against the service.
	OwnFault bool
	// RetryAfter is the wait that the service asked for.
	RetryAfter time.Duration
}

func (o Outcome) isFailure() bool {
	return o.Result == Failure || o.Result == Timeout || o.Result == Throttled
}

// isNegative returns whether it is an answer such as "forbidden" or "not found", which outdates a cached result.
func (o Outcome) isNegative() bool {
	return o.Result == Ignored && o.Kind != "http_408"
}

// bySeverity has all results, the most severe one last.
var bySeverity = []Result{Cancelled, Success, Ignored, Abandoned, Throttled, Timeout, Failure}

func (o Outcome) isValid() bool {
	return slices.Contains(bySeverity, o.Result)
}

// isVague returns whether another outcome with the same result would say more about the service.
func (o Outcome) isVague() bool {
	return o.OwnFault || o.Kind == misuse || o.Kind == "conflict" || o.Kind == "constraint"
}

// mayBeInterruption returns whether a driver could have made this error out of the end of a context.
func (o Outcome) mayBeInterruption() bool {
	return o.Result == Abandoned || o.Result == Timeout || o == Outcome{Result: Failure} || o == lostConnection || o.Kind == misuse
}

// WithOutcome wraps an error so that it counts as the given outcome, for example as [Ignored]. It returns nil if err is
// nil. An outcome with an unknown result has no effect.
//
// An outcome that you mark as ignored stays ignored, even if the policy's exceptions list the error's status.
//
// A Retry-After prevents the second attempt of a repeatable call, but an outcome can express only a positive one. To
// make a header such as "Retry-After: 0" prevent it too, return the response or use a [Transport].
func WithOutcome(err error, outcome Outcome) error {
	if err == nil {
		return nil
	}
	return &classifiedError{err, outcome}
}

type classifiedError struct {
	error
	outcome Outcome
}

func (e *classifiedError) Unwrap() error { return e.error }

// OutcomeOfStatus classifies an HTTP response. The header may be nil.
func OutcomeOfStatus(status int, header http.Header) Outcome {
	outcome := Outcome{Result: Failure}
	switch {
	case status < 400:
		return Outcome{Result: Success}
	case status == http.StatusTooManyRequests:
		outcome.Result = Throttled
	case status == http.StatusRequestTimeout:
		outcome.Result = Ignored
	case status < 500:
		return Outcome{Result: Ignored}
	}
	outcome.Kind = "http_" + strconv.Itoa(status)
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		outcome.RetryAfter = retryAfter(header)
	}
	return outcome
}

// retryAfter reads Retry-After as seconds or as a date. A date counts from the response's own, because clocks differ.
func retryAfter(header http.Header) time.Duration {
	text := strings.TrimSpace(header.Get("Retry-After"))
	if wait, err := time.ParseDuration(text + "s"); err == nil {
		return max(wait, 0)
	}
	until, _ := http.ParseTime(text)
	from, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		from = time.Now()
	}
	return max(until.Sub(from), 0)
}
