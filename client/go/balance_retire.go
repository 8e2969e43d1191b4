package breakerd

// How a call retires and closes connections.
//
// Invariant: a connection is closed only while no call depends on it. A call that gets it afterwards cannot write to it,
// so any request is safe to send again.

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"
)

// connectionUse is a call's hold on a connection. A call has several if its base repeats or hedges the request.
type connectionUse struct {
	*keptConnection
	socket     net.Conn
	began      time.Duration
	isAnswered bool
}

// take notes the connection that net/http is about to write to. It returns true if that must be closed first.
func (c *balancedCall) take(got httptrace.GotConnInfo) bool {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	if c.isReleased {
		return false
	}
	at := now()
	defer c.leaveLane()
	k := c.pool.find(got, c.clone, at)
	c.current, c.isTraced = connectionUse{}, k != nil
	c.firstAnswer, c.mayYield = nil, false
	c.choice.end(notSent)
	if k != nil {
		k.isProxied = k.isProxied || c.isProxied.Load()
	}
	if k == nil || k.isProxied {
		c.stopReplacing()
		return false
	}
	if c.review(k, at) && c.mayClose(k) {
		k.isClosed = true
	}
	k.seen, k.isRetired = at, k.isRetired || c.detour.isMissedBy(k.address)
	c.gotClosed.Store(k.isClosed)
	if c.body.setBlocked(k.isClosed); k.isClosed {
		return true
	}
	k.calls, k.unanswered = k.calls+1, k.unanswered+1
	c.current = connectionUse{keptConnection: k, socket: got.Conn, began: at}
	c.uses = append(c.uses, c.current)
	if c.stopReplacing(); c.clone == c.pool.clone {
		c.pool.latest = k
	}
	c.noteIfLane()
	c.startChoice(k, at)
	return false
}

// receive follows the last attempt. The response is nil after an error.
func (c *balancedCall) receive(response *http.Response) {
	c.origin.mutex.Lock()
	c.stopWaiting()
	if c.current.keptConnection != nil && response != nil {
		c.noteResponse(response)
	}
	isTraced := c.isTraced
	c.origin.mutex.Unlock()
	switch {
	case response == nil:
	case c.isProxied.Load():
		c.warnOnce(cannotRetire, causeProxy)
	case !isTraced:
		c.warnOnce(cannotRetire, causeUntraced)
	case c.request.Method == http.MethodHead || response.StatusCode == http.StatusNoContent:
		c.release()
	}
}

// end takes the call's outcome, before the service does. The receiver may be nil, as for release.
func (c *balancedCall) end(call ended) {
	if c == nil {
		return
	}
	call = c.permit.own.excuse(call)
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	c.permit.endChoice(c.choice, call)
	c.judgeOnce(call)
}

// judgeOnce needs the origin's mutex.
func (c *balancedCall) judgeOnce(call ended) {
	if !c.isJudged {
		c.isJudged = true
		c.judge(c.outcomeForConnection(call))
	}
}

// beginStream judges the connection by the headers, and leaves the address to the call's end. The receiver may be nil.
func (c *balancedCall) beginStream() {
	if c != nil {
		c.origin.mutex.Lock()
		defer c.origin.mutex.Unlock()
		c.judgeOnce(ended{Result: Success})
	}
}

// addStall reports the stall of a stream whose call has ended. The receiver may be nil.
func (c *balancedCall) addStall(call ended) {
	if c != nil {
		c.origin.mutex.Lock()
		defer c.origin.mutex.Unlock()
		c.choice.failInside(call)
	}
}

// breakStream takes the failure, timeout or stall of a stream. The receiver may be nil.
func (c *balancedCall) breakStream() {
	if c != nil {
		c.origin.mutex.Lock()
		defer c.origin.mutex.Unlock()
		c.judge(Outcome{Result: Failure})
	}
}

// outcomeForConnection counts a second attempt that is cut short, or else a frozen connection would get all of them.
func (c *balancedCall) outcomeForConnection(call ended) Outcome {
	hasLost := c.permit.hasLost()
	if hasLost && c.permit.attempt.Load().isOvertaken.Load() || c.detour != nil && (hasLost || call.Result == Abandoned) {
		return Outcome{Result: Cancelled, Kind: overtaken}
	} else if hasLost {
		return notSent.Outcome
	}
	return call.Outcome
}

// release ends the call's hold on its connections.
func (c *balancedCall) release() {
	if c == nil {
		return
	}
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	if c.isReleased {
		return
	}
	c.isReleased = true
	c.stopWaiting()
	at := now()
	for _, use := range c.uses {
		use.calls, use.seen = use.calls-1, at
		c.closeIfDrained(use)
	}
	if c.unwatch != nil {
		c.unwatch()
	}
	if c.pool != nil {
		c.pool.calls--
	}
	c.balancer.leave(c.origin, at)
}

// review returns whether a connection is retired. It needs the origin's mutex, as do the methods below.
func (c *balancedCall) review(k *keptConnection, at time.Duration) bool {
	k.isRetired = k.isRetired || at >= k.expires
	// A new connection gets its first call, so that a recovery is noticed.
	if !k.isRetired && k.seen != 0 {
		c.retireOutlier(k, at)
	}
	return k.isRetired
}

// mayClose returns whether a connection that this call has just got can be closed without failing any call.
func (c *balancedCall) mayClose(k *keptConnection) bool {
	// net/http passes an HTTP/1 connection on once the body is read, but before it delivers a response without one.
	isFree := k.isHTTP1 && k.unanswered == 0 || c.sender.ownsConnections() && k.calls == 0
	// Another base may have sent something already, which must not be repeated.
	return isFree && c.body.isIntact() && (c.sender.ownsConnections() || len(c.uses) == 0)
}

// judge times a success until its response begins, because the length of a body says nothing about a hang.
func (c *balancedCall) judge(outcome Outcome) {
	k, at := c.current.keptConnection, now()
	took := at - c.current.began
	if outcome.Result == Success {
		took = c.answerTook
	}
	// With HTTP/1, net/http has closed the connection of a call that did not end with its status.
	if k == nil || c.permit.isLate || k.isClosed || k.isHTTP1 && outcome.Result != Success && c.status < http.StatusBadRequest {
		return
	}
	c.origin.judge(k, outcome, took, at)
	c.closeIfDrained(c.current)
}

func (c *balancedCall) noteResponse(response *http.Response) {
	c.status, c.answerTook = response.StatusCode, now()-c.current.began
	k := c.current.keptConnection
	k.isHTTP2 = k.isHTTP2 || response.ProtoMajor == 2
	k.isHTTP1 = !k.isHTTP2 && response.ProtoMajor == 1
	c.noteIfLane()
	c.choice.rest(false) // The caller sets the pace of the body.
	if k.isHTTP1 && (response.Close || response.StatusCode == http.StatusSwitchingProtocols) {
		// The connection has left the pool, and is not ours to close.
		k.isClosed = true
		delete(c.pool.connections, k.key)
	}
	// A body that is never closed must not hold its connection for good.
	if ctx := c.request.Context(); ctx.Done() != nil {
		c.unwatch = context.AfterFunc(ctx, c.release)
	}
}

// closeIfDrained leaves the connections of other bases alone, because they may carry calls that bypass this transport.
func (c *balancedCall) closeIfDrained(use connectionUse) {
	if use.isRetired && use.calls == 0 && !use.isClosed && c.sender.ownsConnections() {
		use.isClosed = true
		go func() { _ = use.socket.Close() }() // TLS may block while it says goodbye.
	}
}

func (c *balancedCall) noteIfLane() {
	if c.current.isHTTP2 && !c.current.isRetired && c.spreads() {
		c.pool.noteLane(c.current)
	}
}

func (c *balancedCall) stopWaiting() {
	c.leaveLane()
	c.stopReplacing()
	for index := range c.uses {
		if use := &c.uses[index]; !use.isAnswered {
			use.isAnswered = true
			use.unanswered--
		}
	}
}

func (c *balancedCall) stopReplacing() {
	if c.isReplacing {
		close(c.pool.replacing)
		c.isReplacing, c.pool.replacing, c.pool.latest = false, nil, nil
	}
}
