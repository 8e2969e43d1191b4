package breakerd

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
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

// Outcome is the report of a call.
type Outcome struct {
	Result Result
	// Kind names a failure, such as "connect" or "http_503".
	Kind string
	// OwnFault marks a failure of this host, such as a missing route. Other hosts do not count it against the service.
	OwnFault bool
	// RetryAfter is the wait that the service asked for.
	RetryAfter time.Duration
}

func (o Outcome) isFailure() bool {
	return o.Result == Failure || o.Result == Timeout || o.Result == Throttled
}

// WithOutcome wraps an error so that it counts as this outcome, for example as [Ignored]. It returns nil for nil.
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

// OutcomeOfError classifies an error by the errors that it wraps. Nil is a success.
//
// Another guard's rejection is not counted. An error with a gRPC status, or with a method StatusCode or HTTPStatusCode,
// counts as that status. An exceeded deadline is a timeout, and a cancelled context abandons the call. Of joined
// errors, a failure outweighs the others.
func OutcomeOfError(err error) Outcome {
	if err == nil {
		return Outcome{Result: Success}
	}
	// The wrapper of a rejection may have given it a status.
	if isRejection(err) {
		return Outcome{Result: Cancelled}
	}
	outcome := Outcome{Result: Failure}
	for depth, cause := 0, err; cause != nil && depth < causesMax; depth, cause = depth+1, errors.Unwrap(cause) {
		if known, ok := outcomeOfCause(cause); ok {
			return known
		}
		if _, isNetwork := cause.(*net.OpError); isNetwork || cause == io.ErrUnexpectedEOF {
			outcome.Kind = "connect"
		}
	}
	return outcome
}

// causesMax bounds a search, in case an error wraps itself.
const causesMax = 32

// isRejection does not search joined errors, where a failure outweighs a rejection.
func isRejection(err error) bool {
	for depth := 0; err != nil && depth < causesMax; depth, err = depth+1, errors.Unwrap(err) {
		if _, ok := err.(*RejectedError); ok {
			return true
		}
	}
	return false
}

func outcomeOfCause(cause error) (Outcome, bool) {
	switch cause := cause.(type) {
	case *classifiedError:
		return cause.outcome, true
	case *net.DNSError:
		if !errors.Is(cause, context.Canceled) {
			return Outcome{Result: Failure, Kind: "connect", OwnFault: true}, true
		}
	case syscall.Errno:
		if slices.Contains(ownFaults, cause) {
			return Outcome{Result: Failure, Kind: "connect", OwnFault: true}, true
		}
	case interface{ StatusCode() int }:
		return OutcomeOfStatus(cause.StatusCode(), nil), cause.StatusCode() >= 300
	case interface{ HTTPStatusCode() int }:
		return OutcomeOfStatus(cause.HTTPStatusCode(), nil), cause.HTTPStatusCode() >= 300
	case interface{ Unwrap() []error }:
		return worst(cause.Unwrap()), true
	}
	// A wrapper such as *url.Error repeats the Timeout of its cause, which may be a name lookup.
	var lookup *net.DNSError
	if late, ok := cause.(interface{ Timeout() bool }); ok && late.Timeout() && !errors.As(cause, &lookup) {
		return Outcome{Result: Timeout}, true
	}
	if cause == context.Canceled {
		return Outcome{Result: Abandoned}, true
	}
	return outcomeOfGRPC(cause)
}

func worst(group []error) Outcome {
	severity := []Result{Cancelled, Success, Ignored, Abandoned, Throttled, Timeout, Failure}
	found := Outcome{Result: Cancelled}
	for _, member := range group {
		outcome := OutcomeOfError(member)
		if excess := slices.Index(severity, outcome.Result) - slices.Index(severity, found.Result); excess > 0 || excess == 0 && found.OwnFault {
			found = outcome
		}
	}
	// The rejection has cancelled the other calls.
	if found.Result == Abandoned && slices.ContainsFunc(group, isRejection) {
		return Outcome{Result: Cancelled}
	}
	return found
}

// outcomeOfGRPC reads a status by reflection, so that this module does not depend on gRPC.
func outcomeOfGRPC(cause error) (Outcome, bool) {
	method := reflect.ValueOf(cause).MethodByName("GRPCStatus")
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return Outcome{}, false
	}
	code := method.Call(nil)[0].MethodByName("Code")
	if !code.IsValid() || code.Type().NumIn() != 0 || code.Type().NumOut() != 1 || code.Type().Out(0).Kind() != reflect.Uint32 {
		return Outcome{}, false
	}
	switch code := code.Call(nil)[0].Uint(); code {
	case 1:
		return Outcome{Result: Abandoned}, true
	case 4:
		return Outcome{Result: Timeout}, true
	case 8:
		return Outcome{Result: Throttled, Kind: "grpc_8"}, true
	case 2, 13, 14, 15:
		// gRPC keeps only the text of a transport's error.
		text := cause.Error()
		isOwn := strings.Contains(text, "name resolver error") || strings.Contains(text, "no such host") ||
			slices.ContainsFunc(ownFaults, func(errno syscall.Errno) bool { return strings.Contains(text, errno.Error()) })
		return Outcome{Result: Failure, Kind: "grpc_" + strconv.FormatUint(code, 10), OwnFault: isOwn && code == 14}, true
	default:
		return Outcome{Result: Ignored}, code != 0
	}
}

// ownFaults are the errors which mean that this host cannot even start a call.
var ownFaults = []syscall.Errno{
	syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENETDOWN, syscall.ENETUNREACH, syscall.EHOSTUNREACH,
	syscall.ENOBUFS,
}
