package breakerd

// Follows a request to its connection: through the queue of MaxConnsPerHost, and onto one that may have died while idle.

import (
	"context"
	"net/http/httptrace"
	"regexp"
	"sync/atomic"
	"time"

	httpparts "example.com/breakerd/internal/http"
)

// connections is what the transports of one client share.
type connections struct {
	pools httpparts.Pools
	idle  httpparts.IdleConnections
}

func (c *connections) httpConnections() *connections { return c }

// place is how far a request has come, and what others count it as. The exchange's mutex guards it.
type place struct {
	pool           *httpparts.Pool           // Nil without a limit.
	idleConnection *httpparts.IdleConnection // Nil unless it has got one, and no response has begun.
	queuedSince    time.Duration             // Zero outside the queue.

	isQuiet    bool // It expects a stream whose silence is no sign of a hang.
	isReleased bool

	countsAsQueued, countsAsWaiting, countsInPool bool
}

// httpTraffic returns that of the call's service. An attempt that has already lost belongs to none.
func (p *permitState) httpTraffic() *httpparts.Traffic {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.grant == nil {
		return new(httpparts.Traffic)
	}
	return p.grant.ledger.httpTraffic()
}

// trace notes what net/http's errors do not show, such as whether the request waits for a name lookup.
func (e *exchange) trace(ctx context.Context, hasQueue bool) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(address string) { e.locked(func() { e.seekConnection(address, hasQueue) }) },
		DNSStart: func(httptrace.DNSStartInfo) {
			e.isResolving.Store(true)
			e.locked(e.leaveQueue)
		},
		DNSDone:              func(lookup httptrace.DNSDoneInfo) { e.isResolving.Store(lookup.Err != nil) },
		ConnectStart:         func(_, _ string) { e.locked(e.leaveQueue) },
		GotConn:              func(got httptrace.GotConnInfo) { e.locked(func() { e.takeConnection(got) }) },
		GotFirstResponseByte: func() { e.locked(e.noteFirstByte) },
		// net/http closes the connection of an invalid request, and may return that error instead.
		WroteRequest: func(wrote httptrace.WroteRequestInfo) {
			if wrote.Err != nil && invalidRequest.MatchString(wrote.Err.Error()) {
				e.locked(func() { e.sourceErr = wrote.Err })
			}
		},
	})
}

// seekConnection runs again if net/http repeats the request. It needs the mutex, as do the methods below.
func (e *exchange) seekConnection(address string, hasQueue bool) {
	e.leaveIdleConnection()
	if !hasQueue || e.isReleased || e.queuedSince != 0 {
		return
	}
	if e.pool == nil {
		e.pool = e.permit.service.agent.httpConnections().pools.Of(address)
	}
	// No hook says whether the pool is full, so the request is queued until it dials or gets a connection.
	e.queuedSince = now()
	e.traffic.QueueAt(e.pool)
	e.recount()
}

func (e *exchange) leaveQueue() {
	if e.queuedSince != 0 {
		e.permit.queueTime.Add(int64(now() - e.queuedSince))
		e.queuedSince = 0
		e.recount()
	}
}

func (e *exchange) takeConnection(got httptrace.GotConnInfo) {
	e.isConnected.Store(true)
	e.leaveQueue()
	if e.leaveIdleConnection(); !e.isReleased {
		e.idleConnection = e.permit.service.agent.httpConnections().idle.Join(got)
	}
}

func (e *exchange) noteFirstByte() {
	e.idleConnection.Answer()
	e.idleConnection = nil
}

func (e *exchange) leaveIdleConnection() {
	e.idleConnection.Leave()
	e.idleConnection = nil
}

// leavePlace follows the last use of the connection.
func (e *exchange) leavePlace() {
	e.isReleased = true
	e.leaveIdleConnection()
	e.recount()
}

// recount follows each change of the request's place or turn.
func (e *exchange) recount() {
	isQueued := e.queuedSince != 0
	isActive := !e.isReleased && !e.hasEnded && !e.isQuiet && e.pace.isWaiting
	// A call with a permit is in flight for the agent, whatever this client reports.
	setCounted(&e.traffic.Queued, &e.countsAsQueued, isActive && isQueued && !e.permit.terms.isPermit)
	setCounted(&e.traffic.Waiting, &e.countsAsWaiting, isActive && !isQueued)
	wasInPool := e.countsInPool
	if e.countsInPool = e.pool != nil && !e.isReleased && !isQueued; e.countsInPool && !wasInPool {
		e.pool.Enter()
	} else if wasInPool && !e.countsInPool {
		e.pool.Leave(now())
	}
}

func setCounted(counter *atomic.Int64, isCounted *bool, counts bool) {
	if counts && !*isCounted {
		counter.Add(1)
	} else if *isCounted && !counts {
		counter.Add(-1)
	}
	*isCounted = counts
}

// endInQueue ends a call that has not reached the service. Its timeout counts only if the service holds up the queue.
func (e *exchange) endInQueue(result Result) {
	if result != Timeout {
		e.endUncounted(Outcome{Result: result})
	} else if e.traffic.IsSilent(now(), min(now()-e.queuedSince, httpparts.StallAfter)) {
		e.end(outcomeOfCode(poolTimeout))
	} else {
		e.endUncounted(outcomeOfCode(poolTimeout))
	}
}

// isDisconnection returns whether an error before the response is the reset or close of a whole connection. net/http has
// many errors for that, most without a type, so this excludes the others.
func isDisconnection(outcome Outcome, err error) bool {
	return outcome.Result == Failure && !outcome.OwnFault && !otherHTTP2Error.MatchString(err.Error())
}

// otherHTTP2Error matches a frame of a live server, and the timeout of a ping.
var otherHTTP2Error = regexp.MustCompile(`(stream|connection) error: |http2: client connection lost`)
