package breakerd

import (
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// OutcomeOfError classifies an error by the errors that it wraps:
//   - Nil is a success.
//   - Another guard's rejection is not counted.
//   - An error with a gRPC status, or with a method StatusCode or HTTPStatusCode, counts as that status.
//   - The answers of a healthy database, such as a duplicate key or no rows, are ignored.
//   - An exceeded deadline is a timeout, and so is an error whose Timeout method returns true.
//   - A cancelled context counts as abandoned.
//   - A throttling code of AWS counts as throttled.
//   - A failed name lookup, a missing route and a lack of sockets are failures on this host only.
//   - Among joined errors, a failure takes precedence over the other outcomes.
//   - Anything else is a failure.
//
// A policy's exceptions and ignore lists match the type names of an error and of the errors that it wraps, such as
// PgError. They cannot match an unrecognized error whose types all come from errors, fmt, net/url or net/http. Such an
// error therefore always counts as a failure, unless [WithOutcome] gives it a Kind.
//
// The errors of database/sql, pgx, lib/pq, MySQL, SQLite, GORM, MongoDB and go-redis also have kinds that a policy can
// list:
//   - sql_23505, mysql_1062, sqlite_19, mongo_91 or redis_oom, for example: the server's code
//   - no_rows: a missing row or key
//   - pool_timeout: a full connection pool; the pools of database/sql and pgx give a plain timeout instead
//   - no_credentials: missing credentials in the SDKs of AWS, Google and Azure
//   - conflict or db_conflict: a failed WATCH
//   - constraint or db_conflict: a constraint violation of MongoDB, or one that GORM has translated
//   - misuse or db_misuse: a value that cannot be sent or scanned, a finished transaction, or a closed pool
//
// Most errors of the last two kinds, and invalid HTTP or gRPC requests, have no type of their own and are recognized by
// their messages. Other mistakes of the program, such as a wrong number of arguments, are failures. So are the errors of
// strconv and time, because a failing service can cause them. go-redis returns such errors from Int and Time, so convert
// its replies outside the guard, or add NumError and ParseError to the policy's ignore list.
func OutcomeOfError(err error) (outcome Outcome) {
	if err == nil {
		return Outcome{Result: Success}
	}
	// The wrapper of a rejection may have given it a status.
	if isRejection(err) {
		return Outcome{Result: Cancelled}
	}
	defer ignorePanic()
	outcome = Outcome{Result: Failure}
	chain := causes(err)
	if chosen, ok := chosenOutcome(chain); ok {
		return chosen
	}
	// AWS's SDK wraps the code in an error with the status, which is usually 400.
	for _, cause := range chain {
		if code := awsCode(cause); rules[code] != nil {
			return outcomeOfCode(code)
		}
	}
	for _, cause := range chain {
		if known, ok := outcomeOfCause(cause); ok {
			return known
		}
		if _, isNetwork := cause.(*net.OpError); isNetwork || slices.Contains(disconnections, cause) {
			outcome = lostConnection
		}
	}
	return outcome
}

// chosenOutcome returns the outcome that the application has set with [WithOutcome].
func chosenOutcome(chain []error) (Outcome, bool) {
	for _, cause := range chain {
		if chosen, ok := cause.(*classifiedError); ok && chosen.outcome.isValid() {
			return chosen.outcome, true
		}
	}
	return Outcome{}, false
}

var lostConnection = Outcome{Result: Failure, Kind: "connect"}

var ownFault = Outcome{Result: Failure, Kind: "connect", OwnFault: true}

var disconnections = []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE}

// causesMax bounds a search, in case an error wraps itself.
const causesMax = 30

// causes returns an error and those that it wraps, outermost first. It does not enter joined errors.
func causes(err error) (chain []error) {
	defer ignorePanic()
	for err != nil && len(chain) < causesMax {
		chain = append(chain, err)
		if aws, ok := err.(interface{ OrigErr() error }); ok {
			err = aws.OrigErr()
		} else {
			err = errors.Unwrap(err)
		}
	}
	return chain
}

// ignorePanic is deferred around the methods of an application's error, which may be a nil pointer.
func ignorePanic() {
	_ = recover()
}

// isSame compares errors, also those of types for which == panics.
func isSame(a, b error) bool {
	return reflect.ValueOf(a).Comparable() && a == b
}

// isRejection does not search joined errors, where a failure outweighs a rejection.
func isRejection(err error) bool {
	return slices.ContainsFunc(causes(err), func(cause error) bool {
		_, ok := cause.(*RejectedError)
		return ok
	})
}

// unnamed matches the types that only carry a text or wrap another error, so that they do not identify a failure.
var unnamed = regexp.MustCompile(`^(errors|xerrors|fmt|url|http|breakerd)\.`)

// classesOf returns the further names by which a policy can list an error: its types, its earlier kinds, and the status
// behind a throttling code. A failure with neither a kind nor a type of its own gets none, so it counts under any list.
func classesOf(outcome Outcome, chain []error) string {
	if outcome.Kind == "" && outcome.Result != Failure {
		return ""
	}
	defer ignorePanic()
	var names []string
	if rule := rules[outcome.Kind]; rule != nil {
		names = slices.Clone(rule.aliases)
	}
	for _, cause := range chain {
		if name := typeName(cause); outcome.Kind != "" || !unnamed.MatchString(name) {
			names = append(names, name)
		}
		// The agent tells a refused connection from a dead one in a pool by this name.
		if isSame(cause, syscall.ECONNREFUSED) {
			names = append(names, "ECONNREFUSED")
		}
		if status := statusOf(cause); status >= 500 && outcome.Result == Throttled {
			names = append(names, OutcomeOfStatus(status, nil).Kind)
		}
	}
	return strings.Join(names, ",")
}

// statusOf returns an error's HTTP status, or zero.
func statusOf(cause error) int {
	switch cause := cause.(type) {
	case interface{ StatusCode() int }:
		return cause.StatusCode()
	case interface{ HTTPStatusCode() int }:
		return cause.HTTPStatusCode()
	}
	return 0
}

// awsCode returns an error's code as the table has it, or an empty text.
func awsCode(cause error) string {
	switch cause := cause.(type) {
	case interface{ ErrorCode() string }:
		return "aws_" + cause.ErrorCode()
	case interface{ Code() string }:
		return "aws_" + cause.Code()
	}
	return ""
}

// isGoAway returns whether a healthy server has retired its HTTP/2 connection, and net/http could not repeat the request.
func isGoAway(cause error) bool {
	defer ignorePanic()
	return strings.HasPrefix(cause.Error(), "http2: Transport: cannot retry err [http2: Transport received Server's graceful shutdown")
}

// isUnserved returns whether an error with this outcome calls for a retry or a fallback.
func isUnserved(outcome Outcome, err error) bool {
	return outcome.isFailure() || outcome.Result == Abandoned && slices.ContainsFunc(causes(err), isGoAway)
}

// invalidRequest matches the errors with which net/http refuses to send a request. They have no types.
var invalidRequest = regexp.MustCompile(`^(net/http: (invalid (header|trailer|method)|can't write control)|unsupported protocol scheme|` +
	`http2?: (no Host|invalid Host|nil Request|(Request\.)?ContentLength=|request body larger|request header list larger))`)

// invalidRPC matches the statuses that gRPC gives to a message or to metadata that cannot be transferred.
var invalidRPC = regexp.MustCompile(`^rpc error: code = (Internal|ResourceExhausted) desc = (grpc: )?(error while marshaling|` +
	`(trying to send|received) message (after decompression )?larger than max|header key "|there is an empty key|SendMsg called after)`)

func outcomeOfCause(cause error) (Outcome, bool) {
	if status := statusOf(cause); status >= 300 {
		return OutcomeOfStatus(status, nil), true
	}
	switch cause := cause.(type) {
	case *net.DNSError:
		if !errors.Is(cause, context.Canceled) {
			return ownFault, true
		}
	case syscall.Errno:
		if slices.Contains(ownFaults, cause) {
			return ownFault, true
		}
	case interface{ Unwrap() []error }:
		return worst(cause.Unwrap()), true
	}
	// A wrapper such as *url.Error repeats the Timeout of its cause, which may be a name lookup.
	var lookup *net.DNSError
	if late, ok := cause.(interface{ Timeout() bool }); ok && late.Timeout() && !errors.As(cause, &lookup) {
		return Outcome{Result: Timeout}, true
	}
	if cause == context.Canceled || isGoAway(cause) {
		return Outcome{Result: Abandoned}, true
	}
	if outcome, ok := outcomeOfGRPC(cause); ok {
		return outcome, true
	}
	if invalidRequest.MatchString(cause.Error()) {
		return Outcome{Result: Cancelled}, true
	}
	return outcomeOfDatabase(cause)
}

func worst(group []error) Outcome {
	found, hasUnknown := Outcome{Result: Cancelled}, false
	for _, member := range group {
		outcome := OutcomeOfError(member)
		if outcome == (Outcome{Result: Failure}) {
			hasUnknown = true
		} else if excess := slices.Index(bySeverity, outcome.Result) - slices.Index(bySeverity, found.Result); excess > 0 || excess == 0 && found.isVague() {
			found = outcome
		}
	}
	// Beside a database's error, an unknown one is the application's name for it, as in fmt.Errorf("%w: %w", ErrExists, err).
	// A misuse is not, because a rollback after any failure can return one.
	if hasUnknown && (!databaseKind.MatchString(found.Kind) || found.Kind == misuse) && found != lostConnection {
		return Outcome{Result: Failure}
	}
	// The rejection has cancelled the other calls.
	if found.Result == Abandoned && slices.ContainsFunc(group, isRejection) {
		return Outcome{Result: Cancelled}
	}
	return found
}

// grpcCode reads a status by reflection, so that this module does not depend on gRPC.
func grpcCode(cause error) (uint64, bool) {
	method := reflect.ValueOf(cause).MethodByName("GRPCStatus")
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return 0, false
	}
	code := method.Call(nil)[0].MethodByName("Code")
	if !code.IsValid() || code.Type().NumIn() != 0 || code.Type().NumOut() != 1 || code.Type().Out(0).Kind() != reflect.Uint32 {
		return 0, false
	}
	return code.Call(nil)[0].Uint(), true
}

func outcomeOfGRPC(cause error) (Outcome, bool) {
	code, ok := grpcCode(cause)
	if !ok {
		return Outcome{}, false
	}
	if invalidRPC.MatchString(cause.Error()) {
		return Outcome{Result: Ignored}, true
	}
	switch code {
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
