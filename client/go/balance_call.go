package breakerd

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// replacementWait is how long calls wait for another call's handshake, before they start their own. Chosen by feel.
	replacementWait = time.Second
	// turnedAwayMax bounds the attempts of a request that retired connections do not write, because it may be invalid.
	turnedAwayMax = 3
)

// balancedCall sends one request of a [Transport] with Balance.
type balancedCall struct {
	balancer       *balancer
	sender         *sender
	origin         *origin
	request        *http.Request
	permit         *permitState
	deadline       time.Duration // The caller's or the policy's, or zero.
	handshakeStart func()        // The program's hook, or nil.
	detour         *detour       // Nil unless the call is a second attempt or a test.
	opening        *http2Lane    // Nil unless the call only opens a further connection.
	onlyAddress    string        // The one that it may dial then, or empty for any.

	isProxied, gotClosed, hasWritten atomic.Bool

	// The origin's mutex guards the rest.
	pool                    *originPool
	clone                   int
	lane                    *http2Lane    // The one that it has reserved, until it gets a connection.
	held                    connectionUse // That lane's connection, which stays open meanwhile.
	body                    *heldBody     // Nil if the request can be repeated without it.
	uses                    []connectionUse
	current                 connectionUse // The zero value if the call has no connection that can be retired.
	choice                  *choice       // Nil unless the call is reported for an address.
	dialed                  string        // The address that the call has tried last.
	firstAnswer             []string      // That of a dial which has yielded to a test, for the next dial.
	mayYield                bool          // Whether the call began before the addresses were known, and may still become a test.
	status                  int           // Of the response, or zero.
	answerTook              time.Duration // From getting the connection to the response.
	isTraced, isJudged      bool
	isReplacing, isReleased bool
	unwatch                 func() bool
}

// attach extends the exchange's own trace, which is much cheaper than composing a second one.
func (c *balancedCall) attach(ctx context.Context) context.Context {
	trace := httptrace.ContextClientTrace(ctx)
	getConn, gotConn, wroteHeaders := trace.GetConn, trace.GotConn, trace.WroteHeaders
	trace.GotConn = func(got httptrace.GotConnInfo) {
		gotConn(got)
		if c.take(got) {
			_ = got.Conn.Close()
		}
	}
	// If net/http repeats the request itself, a later error is not that of the closed connection.
	trace.GetConn = func(address string) {
		c.gotClosed.Store(false)
		c.isProxied.Store(!c.sender.ownsConnections() && !strings.EqualFold(address, c.origin.key.host))
		getConn(address)
	}
	trace.WroteHeaders = func() {
		if c.hasWritten.Store(true); wroteHeaders != nil {
			wroteHeaders()
		}
	}
	if c.sender.dial != nil {
		return context.WithValue(ctx, balancedCallKey{}, c)
	}
	c.warnOnce("breakerd only retires connections, and cannot choose their addresses", c.sender.obstacle)
	return ctx
}

// roundTrip repeats a request that was not written because of a retired connection or a test. The receiver may be nil.
func (c *balancedCall) roundTrip(base http.RoundTripper, request *http.Request) (*http.Response, error) {
	if c == nil {
		return base.RoundTrip(request)
	}
	if proxied := c.sender.throughProxy(request); proxied != nil {
		c.release()
		c.warnOnce(cannotRetire, causeProxy)
		return sendCopy(c.sender.proxied, proxied, request)
	}
	c.prepareDial(request.Context())
	for attempt, source := 1, request.Body; ; attempt++ {
		sent, body := *request, holdBody(request)
		if sent.Body = source; body != nil {
			sent.Body = body
		}
		if clone := c.prepare(&sent, body); c.sender.ownsConnections() {
			base = c.sender.clone(clone)
		}
		response, err := sendCopy(base, &sent, request)
		if err == nil || request.Context().Err() != nil || !c.wasTurnedAway(attempt, err) || !body.takeBack() {
			body.handOver()
			c.receive(response)
			return response, err
		}
		if source != nil && request.GetBody != nil {
			if source, err = request.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

func sendCopy(base http.RoundTripper, sent, original *http.Request) (*http.Response, error) {
	response, err := base.RoundTrip(sent)
	if response != nil && response.Request == sent {
		response.Request = original
	} else if response != nil && response.Request != nil && response.Request.Context() == sent.Context() {
		response.Request = response.Request.WithContext(original.Context())
	}
	return response, err
}

// prepare keeps an attempt away from a retired HTTP/2 connection, and returns the index of its clone.
func (c *balancedCall) prepare(sent *http.Request, body *heldBody) int {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	at := now()
	if c.pool == nil || c.firstAnswer != nil {
		if c.pool != nil {
			c.stopWaiting()
			c.pool.calls--
		}
		c.planTest(at)
		c.pool = c.origin.poolOf(c.sender, at)
		c.pool.calls++
	}
	p := c.pool
	for p.replacing != nil && !c.isReplacing && now() < at+replacementWait && sent.Context().Err() == nil {
		// net/http would make a handshake for each call, and keep only one.
		c.await(sent.Context(), p.replacing, at+replacementWait-now())
	}
	if c.leaveLane(); c.spreads() {
		c.chooseLane(sent.Context())
	}
	if k := p.latest; c.lane == nil && k != nil && k.isHTTP2 && c.review(k, at) {
		if p.replacing == nil {
			p.replacing, c.isReplacing = make(chan struct{}), true
		}
		// Without another clone, only a last request can make net/http drain the connection.
		if isAvoided := c.sender.ownsConnections() && p.avoidDraining(); !isAvoided && at-k.askedToClose > replacementWait {
			sent.Close, k.askedToClose = true, at
		}
	}
	c.clone, c.body, c.current = p.clone, body, connectionUse{}
	c.gotClosed.Store(false)
	c.hasWritten.Store(false)
	return c.clone
}

// await unlocks the origin while it waits for a connection.
func (c *balancedCall) await(ctx context.Context, opened <-chan struct{}, wait time.Duration) {
	timer := time.NewTimer(wait)
	c.origin.mutex.Unlock()
	defer c.origin.mutex.Lock()
	defer timer.Stop()
	select {
	case <-opened:
	case <-timer.C:
	case <-ctx.Done():
	}
}

func (c *balancedCall) wasTurnedAway(attempt int, err error) bool {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	if errors.Is(err, errTestIsDue) {
		return true
	}
	if c.lane != nil && isUnreachable(err) {
		return c.dropLane()
	}
	k := c.current.keptConnection
	return c.gotClosed.Load() || k != nil && k.askedToClose != 0 && !c.hasWritten.Load() && attempt < turnedAwayMax
}

func (c *balancedCall) warnOnce(message, cause string) {
	if _, isLogged := c.balancer.logged.LoadOrStore(cause, true); !isLogged {
		c.permit.service.agent.log().Warn(message, "cause", cause, "service", c.permit.service.name)
	}
}

const (
	cannotRetire  = "breakerd only guards a request, and cannot retire its connection"
	causeProxy    = "it goes through a proxy"
	causeUntraced = "Base shows no TCP connection to httptrace"
)
