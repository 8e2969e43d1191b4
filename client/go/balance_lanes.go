package breakerd

// Spreads parallel calls over several HTTP/2 connections to one name. net/http keeps one, so each is in another clone.
//
// A further connection is opened in the background, and only when each one has a call that waits for its headers. With
// several addresses, it goes to an unused one by weight, but not to an outlier. So a name with three addresses gets three.
// Until a name has a connection, parallel calls dial as they do without Balance.
//
// Everything here needs the origin's mutex, unless it says otherwise.

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"time"
)

const (
	lanesMax       = 6                      // A few callers then reach most pods of a small service.
	laneWait       = 100 * time.Millisecond // Covers a handshake within a region. A call then takes a busy connection.
	laneTimeout    = 10 * time.Second       // The default transport's limit for a handshake.
	laneRetryPause = 5 * time.Second        // After a further connection has failed, or has found no address.
)

// http2Lane is an HTTP/2 connection that takes calls, or one that is being opened in the background.
type http2Lane struct {
	connectionUse // The zero value while it is being opened.
	clone         int
	target        string        // The address that it has or dials. Empty if the name has only one.
	reserved      int           // The calls that are on their way to it.
	opened        chan struct{} // Closed when the attempt to open it has ended.
	awaitedUntil  time.Duration
}

// load counts the calls that have no headers yet, so that streams and downloads add no connections.
func (l *http2Lane) load() int {
	if l.keptConnection == nil {
		return l.reserved
	}
	return l.reserved + l.unanswered
}

// spreads is false for a second attempt or a test, whose spare sender has one connection for each address.
func (c *balancedCall) spreads() bool {
	return c.sender.ownsConnections() && c.detour == nil && !c.sender.base.DisableKeepAlives
}

// chooseLane reserves the least busy connection, if there is one. It may unlock the origin to wait for a further one.
func (c *balancedCall) chooseLane(ctx context.Context) {
	for mayWait := true; ; mayWait = false {
		at := now()
		c.lane = c.leastBusyLane(at, mayWait)
		if c.lane != nil && c.lane.load() > 0 && mayWait && c.openLane(at) {
			c.lane = c.leastBusyLane(at, mayWait)
		}
		if c.lane == nil {
			return
		}
		l := c.lane
		if l.reserved++; l.keptConnection == nil {
			wait := l.awaitedUntil - at
			if deadline, ok := ctx.Deadline(); ok {
				wait = min(wait, time.Until(deadline)/4)
			}
			c.await(ctx, l.opened, wait)
		}
		if l.keptConnection != nil {
			// If it closed now, each call on its way there would dial.
			c.held, l.calls = l.connectionUse, l.calls+1
			c.pool.clone, c.pool.latest = l.clone, l.keptConnection
			return
		}
		c.leaveLane()
	}
}

// leastBusyLane prefers the oldest, so that the others close once calls no longer overlap.
func (c *balancedCall) leastBusyLane(at time.Duration, mayWait bool) *http2Lane {
	idleMax := c.sender.base.IdleConnTimeout
	for {
		c.pool.lanes = slices.DeleteFunc(c.pool.lanes, func(l *http2Lane) bool {
			if l.keptConnection == nil {
				return false
			}
			l.isRetired = l.isRetired || at >= l.expires
			c.closeIfDrained(l.connectionUse)
			return l.isRetired || l.calls == 0 && idleMax > 0 && at-max(l.seen, l.began) >= idleMax
		})
		var best *http2Lane
		for _, l := range c.pool.lanes {
			isUsable := l.keptConnection != nil || mayWait && at < l.awaitedUntil
			if isUsable && (best == nil || l.load() < best.load()) {
				best = l
			}
		}
		if best == nil || best.keptConnection == nil || !c.review(best.keptConnection, at) {
			return best
		}
	}
}

func (c *balancedCall) leaveLane() {
	if c.lane != nil {
		c.lane.reserved--
		c.lane = nil
	}
	if held := c.held; held.keptConnection != nil {
		c.held, held.calls = connectionUse{}, held.calls-1
		c.closeIfDrained(held)
	}
}

// dropLane forgets a connection that the server has closed, and returns whether the call can take another one.
func (c *balancedCall) dropLane() bool {
	dropped := c.lane
	c.pool.lanes = slices.DeleteFunc(c.pool.lanes, func(l *http2Lane) bool { return l == dropped })
	c.pool.nextOpening = now() + laneRetryPause
	return slices.ContainsFunc(c.pool.lanes, func(l *http2Lane) bool { return l.keptConnection != nil })
}

// noteLane notes the HTTP/2 connection that a clone has given to a call.
func (p *originPool) noteLane(use connectionUse) {
	index := slices.IndexFunc(p.lanes, func(l *http2Lane) bool { return l.clone == use.key.clone })
	if index < 0 {
		index, p.lanes = len(p.lanes), append(p.lanes, &http2Lane{clone: use.key.clone})
	}
	p.lanes[index].connectionUse, p.lanes[index].target = use, use.address
}

// openLane starts to open a further connection, if the limits allow one and an address is left.
func (c *balancedCall) openLane(at time.Duration) bool {
	p, limit := c.pool, lanesMax
	if own := c.sender.base.MaxConnsPerHost; own > 0 {
		limit = min(limit, own)
	}
	if len(p.lanes) >= limit || at < p.nextOpening {
		return false
	}
	clone, hasClone := p.freeClone()
	target, hasTarget := c.unusedAddress(at)
	if !hasClone || !hasTarget {
		p.nextOpening = at + laneRetryPause
		return false
	}
	l := &http2Lane{clone: clone, target: target, opened: make(chan struct{})}
	if c.origin.connectTime < laneWait {
		l.awaitedUntil = at + laneWait
	}
	p.lanes, p.calls = append(p.lanes, l), p.calls+1
	// A late permit reports no addresses, as this call does not inside Choose.
	permit := &permitState{service: c.permit.service, isLate: c.permit.nearestChoice() != nil}
	opener := &balancedCall{balancer: c.balancer, sender: c.sender, origin: c.origin, permit: permit, pool: p, opening: l}
	opener.onlyAddress = target
	go opener.open(c.request.Context(), c.request.URL.Scheme)
	return true
}

// freeClone returns one without a connection that takes calls or drains.
func (p *originPool) freeClone() (int, bool) {
	isUsed := p.drainingClones()
	for _, l := range p.lanes {
		isUsed[l.clone] = true
	}
	clone := slices.Index(isUsed[:], false)
	return clone, clone >= 0
}

// open needs no lock. net/http only connects for a request, so this makes one whose path neither protocol can write.
func (c *balancedCall) open(values context.Context, scheme string) {
	l, p := c.opening, c.pool
	// The program's dialer may need the context's values, but its trace belongs to its own request.
	hooks := httptrace.WithClientTrace(context.WithValue(context.Background(), balancedCallKey{}, c), &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) {},
		GotConn:  c.adopt,
	})
	ctx, cancel := context.WithTimeout(lookupContext{context.WithoutCancel(values), hooks}, laneTimeout)
	defer cancel()
	address := &url.URL{Scheme: scheme, Host: c.origin.key.host, Opaque: "\n"}
	c.request = (&http.Request{Method: http.MethodGet, URL: address, Header: http.Header{}}).WithContext(ctx)
	if response, err := c.sender.clone(l.clone).RoundTrip(c.request); err == nil {
		_ = response.Body.Close()
	}
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	if p.calls--; l.keptConnection == nil {
		p.lanes, p.nextOpening = slices.DeleteFunc(p.lanes, func(other *http2Lane) bool { return other == l }), now()+laneRetryPause
	}
	close(l.opened)
}

// adopt takes the connection that net/http has for the opener's request. It needs no lock.
func (c *balancedCall) adopt(got httptrace.GotConnInfo) {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	at := now()
	if k := c.pool.find(got, c.opening.clone, at); k != nil && (k.isHTTP2 || c.origin.key.scheme == "http") {
		k.isHTTP2 = true
		c.pool.noteLane(connectionUse{keptConnection: k, socket: got.Conn, began: at})
	}
}
