package breakerd

import (
	"container/list"
	"context"
	"time"

	poolrules "example.com/breakerd/internal/pool"
)

const waitMax = 365 * 24 * time.Hour

// WithWait returns a client whose services and adapters have this wait, as with [Service.WithWait]. It shares the
// connection and all state with c, so closing either closes both.
func (c *Client) WithWait(wait time.Duration) *Client {
	return &Client{agent: c.agent, wait: min(max(wait, 0), waitMax)}
}

// WithWait returns a handle whose calls wait up to this long for a permit before they are rejected. They wait whatever
// the reason is, such as an open breaker, max_concurrent or rate_limit. The handle shares all state with s. A wait of
// zero or less turns waiting off, and the maximum is a year. A [Fake] never waits.
//
// Calls wait in the order of their arrival. Calls with a wait of over 3 s are jobs, which have a separate queue. A
// waiting call counts as one of [Options.Workers], and at most 100,000 calls of a client can wait. The latency and the
// policy's timeout start after the wait. If the agent becomes unavailable, the waiting calls are released gradually.
// [Client.Close] rejects them. A wait of up to 3 s lasts through a pause of the service, but ends at once in a longer hang.
//
// If a call's context ends while it waits, the call returns the context's error and is not counted. A waiting call is
// no longer sent once its deadline is too near for the service to answer. If it is sent after a wait and then misses
// its deadline, it counts as [Abandoned].
//
// A nested guard does not wait if it shares the outer permit, or is exempt from rejection as [Do] describes. Before any
// other nested guard waits, the outer guards for the same service, a parent or an endpoint give up their permits. They
// keep their slots of max_concurrent, which their nested calls use one at a time.
func (s *Service) WithWait(wait time.Duration) *Service {
	return &Service{agent: s.agent, name: s.name, wait: min(max(wait, 0), waitMax), isRepeatable: s.isRepeatable}
}

func isJob(wait time.Duration) bool {
	return wait > 3*time.Second
}

// waitingCall is a call with a wait, until it has its permit.
type waitingCall struct {
	permit        *permitState
	queue         *waitQueue
	lender        *slot // Selects its lane.
	lane          *lane
	wait, arrived time.Duration
	place         *list.Element // Nil until it joins the queue.
	isFirst       chan struct{}
	isUnguarded   bool
	drillDelay    time.Duration
}

func (t *tally) acquireWithin(p *permitState, wait time.Duration) (err error) {
	c := waitingCall{permit: p, wait: wait, arrived: now()}
	refused := t.arrive(&c)
	if refused == nil || t.continuesRequest(&p.own) {
		refused, err = c.attempt(p.parent)
	}
	if refused != nil {
		err = c.await(refused)
	}
	t.waitForDrill(p.parent, c.drillDelay)
	return err
}

// await returns nil once the call is allowed.
func (c *waitingCall) await(refused *refusal) error {
	ctx, expiry := c.permit.parent, c.arrived+c.wait
	if err := ctx.Err(); err != nil {
		return err
	}
	if c.givesUp(refused) {
		return c.queue.reject(refused)
	}
	if refused.isPause() {
		expiry = max(expiry, c.arrived+poolrules.PatienceMin)
	}
	leaveAt := expiry
	if deadline, hasDeadline := ctx.Deadline(); hasDeadline {
		end := now() + min(max(time.Until(deadline), 0), 2*waitMax)
		c.permit.own.shortDeadline = end
		leaveAt = min(expiry, end-min(c.queue.slow(), (end-c.arrived)/2))
	}
	c.permit.addWaiterToOuter(1)
	defer c.permit.addWaiterToOuter(-1)
	waiting, endWait := c.queue.tally.link.beginWait(ctx)
	defer endWait()
	if !c.queue.join(c, refused) {
		return c.queue.reject(refused)
	}
	c.queue.tally.link.warnOfWaiters()
	isAllowed := c.poll(waiting, leaveAt)
	if refused = c.queue.leave(c, isAllowed); isAllowed {
		return nil
	} else if c.givesUp(refused) && ctx.Err() == nil {
		return c.queue.reject(refused)
	}
	if sleep(waiting, expiry-now()); ctx.Err() != nil {
		return ctx.Err()
	} else if endsWithin(ctx, 0) {
		return context.DeadlineExceeded
	}
	return c.queue.reject(refused)
}

func (c *waitingCall) givesUp(refused *refusal) bool {
	return refused.isHang() && !isJob(c.wait)
}

// beginWait returns a context that also ends when the client closes. Closing waits for the returned function.
func (l *link) beginWait(parent context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	if l.open.Err() != nil || !l.waiters.TryRLock() {
		cancel()
		return ctx, cancel
	}
	stop := context.AfterFunc(l.open, cancel)
	return ctx, func() { stop(); cancel(); l.waiters.RUnlock() }
}

// poll repeats the attempt once the call is the first of its lane, and returns whether it was allowed in time.
func (c *waitingCall) poll(ctx context.Context, until time.Duration) bool {
	timer := time.NewTimer(until - now())
	select {
	case <-c.isFirst:
	case <-timer.C:
	case <-ctx.Done():
	}
	timer.Stop()
	for {
		if sleep(ctx, min(c.queue.nextAttempt(c.lane), until)-now()); ctx.Err() != nil || now() >= until {
			return false
		}
		if c.queue.tally.link.open.Err() != nil { // The context follows slightly later.
			return false
		}
		refused, err := c.attempt(ctx)
		if refused == nil {
			return err == nil
		}
		if c.givesUp(refused) {
			c.queue.dismiss(c.lane, refused)
			return false
		}
		c.queue.postpone(c.lane, refused)
	}
}

func (p *permitState) addWaiterToOuter(change int32) {
	for outer := p.outer; outer != nil; outer = outer.outer {
		outer.mutex.Lock()
		outer.innerWaiters += change
		outer.yieldToWaiters()
		outer.mutex.Unlock()
	}
}

// yieldToWaiters gives up a probe, or frees the slot, that an inner call may be waiting for. The caller holds the mutex.
func (p *permitState) yieldToWaiters() {
	if p.innerWaiters > 0 && !p.isLent && !p.hasEnded {
		p.grant.settle(p.pending)
	}
}
