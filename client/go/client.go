// Package breakerd guards calls with the circuit breakers of the host's breakerd agent.
//
// The agent pushes its decisions over a Unix socket, so most calls are decided in this process. If the agent is
// unavailable, calls are allowed, or decided by a [LocalBreaker].
package breakerd

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"
)

// Options configures a [Client]. The zero value suits most programs.
type Options struct {
	// Socket is the path of the agent's socket. The default is $BREAKERD_SOCKET, or else the standard locations.
	Socket string
	// Deadline is how long the agent may be silent while a call waits for the agent's decision. The default is 250 ms.
	Deadline time.Duration
	// ServiceName is the service name under which other programs call this process. The default is $OTEL_SERVICE_NAME.
	ServiceName string
	// Logger receives a message when the agent becomes unavailable or returns, and about invalid names and outcomes.
	// The default is [slog.Default].
	Logger *slog.Logger
	// Namespace separates this client's services from services of the same name in other namespaces. The default is
	// $BREAKERD_NAMESPACE. If the namespace is invalid, the client logs the reason and allows all calls.
	Namespace string
	// LocalBreaker decides calls while no agent answers. With nil, those calls are allowed.
	LocalBreaker *LocalBreaker
	// Workers is the size of the program's worker pool: the number of requests that it serves at once, such as its
	// threads, up to 1,000,000. The client keeps a reserve of these workers free of slow calls. All calls of one
	// request scope hold one worker together. Each client counts its workers separately. State the size of a connection
	// pool with [Service.WithPool] instead.
	//
	// The default is $BREAKERD_WORKERS. Without a size, the pool has 10,000 workers, and the agent limits the calls to
	// a service that hangs. An invalid size is logged and ignored.
	//
	// A call for which the pool has no room waits briefly, and may then be rejected with the code "pool_full". If its
	// context ends first, it returns the context's error.
	Workers int
}

// Client is a connection to the host's agent. Share one between all goroutines, and close it before the program exits.
type Client struct {
	agent agent
	wait  time.Duration
}

// Counters holds the numbers of calls that were affected by problems between a client and its agent.
type Counters struct {
	// Unguarded counts the calls that were allowed without a decision of the agent.
	Unguarded int64
	// OutcomesLost counts the calls whose outcome was discarded, because it could not be sent in time.
	OutcomesLost int64
}

// agent is the source of decisions: a [link] to the real agent, or a [Fake].
type agent interface {
	// acquire fills in the permit's own grant, or returns a *RejectedError.
	// A call whose context has already ended is decided too, unless it would have to wait.
	acquire(p *permitState, wait time.Duration) error
	state(ctx context.Context, service *Service) State
	instancesOf(service *Service) *instanceTable
	events() *listeners
	openRedirects() *redirects
	balancing() *balancer
	httpConnections() *connections
	// spendRetry takes a retry from the service's budget, if its breaker allows retries, or else an earned one.
	spendRetry(ctx context.Context, service *Service, failure Outcome) bool
	// acquireSecond is like acquire, but neither waits nor counts a rejection.
	acquireSecond(ctx context.Context, p, first *permitState) error
	// spendSecond is like spendRetry, but needs a closed breaker. It returns the refund, or nil if it has taken nothing.
	spendSecond(s *secondAttempt) (refund func())
	fallbacks(service *Service) *fallbackStore
	fellBack(service string, kind fallbackKind, answered bool)
	serves(name string)
	log() *slog.Logger
	warn(message string, attributes ...any)
	flush() bool
	close()
	counters() Counters
}

// New creates a client. It connects in the background, and needs no running agent.
func New(options Options) *Client {
	options.Socket = cmp.Or(options.Socket, os.Getenv("BREAKERD_SOCKET"))
	options.ServiceName = cmp.Or(options.ServiceName, os.Getenv("OTEL_SERVICE_NAME"))
	options.Namespace = cmp.Or(options.Namespace, os.Getenv("BREAKERD_NAMESPACE"))
	options.Deadline = cmp.Or(max(options.Deadline, 0), 250*time.Millisecond)
	if options.LocalBreaker != nil {
		options.LocalBreaker = options.LocalBreaker.withDefaults()
	}
	return &Client{agent: newLink(options)}
}

// Service returns the service with this name, such as "payments" or "payments/10.0.0.5:8080". Calls to a service with
// an invalid name are allowed, and the client logs the reason.
func (c *Client) Service(name string) *Service {
	return &Service{agent: c.agent, name: wireName(name), wait: c.wait}
}

// ServiceNamedBy returns the service with the name that the function name returns. It is for adapters that let the
// application name a service in a callback. If name panics, ServiceNamedBy logs the panic and uses defaultName.
func (c *Client) ServiceNamedBy(name func() string, defaultName string) (service *Service) {
	defer func() {
		if reason := recover(); reason != nil {
			c.agent.warn("breakerd uses the default name, because Name panicked", "service", defaultName, "panic", reason)
			service = c.Service(defaultName)
		}
	}()
	return c.Service(name())
}

// Flush waits until the agent has counted all outcomes so far, so that the decision on the next call takes them into
// account. It returns false if the agent is unavailable.
func (c *Client) Flush() bool {
	c.agent.openRedirects().settle(everyRedirect)
	return c.agent.flush()
}

// Close rejects the calls that are waiting for a permit under [Service.WithWait], sends the remaining outcomes and
// disconnects. Other calls continue as if there were no agent. The same applies to calls that begin after Close, and
// these do not wait for a permit.
func (c *Client) Close() {
	c.agent.openRedirects().settle(everyRedirect)
	c.agent.close()
}

// Counters returns the client's counters.
func (c *Client) Counters() Counters {
	return c.agent.counters()
}

// Service is a handle for a dependency that the program calls, such as an API or a database. It is safe for concurrent
// use.
type Service struct {
	agent agent
	name  string
	wait  time.Duration
	tally atomic.Pointer[tally] // Saves the lookup by name while it has a decision.

	isRepeatable bool
}

// accepts returns whether an application's outcome is valid, and logs it otherwise.
func (s *Service) accepts(outcome Outcome) bool {
	isValid := outcome.isValid()
	if !isValid {
		s.agent.warn("breakerd disregards an outcome with an unknown result", "service", s.name, "result", outcome.Result)
	}
	return isValid
}

// RejectedError is the error of a call that was rejected, and therefore never sent. If it comes from a [Transport], it
// wraps the error of a refused connection.
type RejectedError struct {
	// Service is the service whose breaker rejected the call: the one called, or an ancestor.
	Service string
	// State is the state of that breaker, such as "open", "half_open" or "ramping".
	State string
	// Code identifies the reason, such as "failure_rate" or "rate_limited".
	Code string
	// Reason is a human-readable description of the reason.
	Reason string
	// Evidence says what the rejection is based on: "own" for this host's calls, "cluster" for the calls of this host
	// and its peers, "hearsay" for the peers' reports alone, or "operator" for an override or a drill.
	Evidence string
	// RetryAfter is the time until the call may be retried. It is zero if unknown.
	RetryAfter time.Duration

	cause error
}

// Unwrap returns the [*net.OpError] of a refused connection if a [Transport] rejected the call, and otherwise nil.
func (e *RejectedError) Unwrap() error {
	return e.cause
}

func (e *RejectedError) Error() string {
	return "calls to " + e.Service + " are rejected: " + e.Reason
}
