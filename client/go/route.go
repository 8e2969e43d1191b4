package breakerd

import (
	"context"
	"errors"
	"sync"
)

// ErrPickPending is the result of [Route.Pick] while it waits for the agent, or for another instance.
var ErrPickPending = errors.New("breakerd: the pick is pending")

// Route chooses the instance for each attempt of one call that is already guarded. It is for the load balancer of a
// client library, such as gRPC's. Applications use [Choose].
type Route struct {
	service *Service
	caller  context.Context
	stream  *permitState // Nil for a plain call.

	mutex                sync.Mutex
	previous             *instance
	isPending, hasWaited bool
	permitted            string // The name of an instance whose breaker has allowed the call, although its weight is zero.
	rejection            error
}

// Route returns a [Route] for one call, which the caller must guard with this context.
func (s *Service) Route(ctx context.Context) *Route {
	return &Route{service: s, caller: ctx}
}

// StreamRoute is like [Service.Route] for a stream. The outcome that is reported on the permit also counts for the
// instance of the last attempt. That attempt counts as in flight only while the permit does.
func (s *Service) StreamRoute(permit *Permit) *Route {
	return &Route{service: s, caller: permit.state.parent, stream: permit.state}
}

// Offer describes the instances that [Route.Pick] can choose from.
type Offer struct {
	// Instances lists the instances that can take a call now. Do not modify it after passing it to [Route.Pick].
	Instances []string
	// MayGrow is true while further instances are still connecting. If no listed instance can take a call, the call
	// then waits for the next offer instead of being rejected.
	MayGrow bool
	// Repick is run in another goroutine when a pick has finished waiting for the agent. It is required.
	Repick func()
}

// Pick chooses an instance as [Choose] does, and prefers a different one from that of the call's previous attempt.
// Unlike Choose, it sends no test calls to a broken instance, which instead keeps getting the few calls that its weight
// allows. The context must be derived from the guard's context.
//
// Pick never blocks. If it returns [ErrPickPending], call it again when the offer changes or the offer's Repick runs.
// If all instances reject calls, the error is a [*RejectedError].
func (r *Route) Pick(ctx context.Context, offer Offer) (*Attempt, error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	switch {
	case len(offer.Instances) == 0:
		return nil, ErrNoInstances
	case r.isPending:
		return nil, ErrPickPending
	case r.rejection != nil:
		return nil, r.rejection
	}
	a := &Attempt{ctx: ctx, isStream: r.stream != nil}
	a.choice = choice{caller: r.caller, service: r.service, offered: offer.Instances, ignoresOut: true}
	if !r.pick(&a.choice) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if offer.MayGrow && r.hasWaited {
			return nil, ErrPickPending
		}
		r.isPending = true
		go func() {
			r.await(ctx, &a.choice, offer.MayGrow)
			offer.Repick()
		}()
		return nil, ErrPickPending
	}
	a.choice.start()
	if r.previous = a.choice.instance; interruption(ctx) != "" {
		a.Cancel()
	} else if a.isStream {
		r.stream.followAttempt(&a.choice)
	}
	return a, nil
}

func (r *Route) pick(c *choice) bool {
	at := now()
	if !c.subscribe(at) && !r.hasWaited {
		return false
	}
	if c.pick(filter{at: at, previous: r.previous}) {
		return true
	}
	return r.permitted != "" && c.pick(filter{at: at, permitted: r.permitted})
}

// await waits for the weights. If all are zero, it asks the instances' breakers, as an inner guard of the call.
func (r *Route) await(ctx context.Context, c *choice, mayGrow bool) {
	var permitted string
	err := c.awaitPick(ctx)
	if err == nil && !mayGrow && !c.pick(filter{at: now()}) {
		var p *permitState
		if p, err = r.service.acquire(ctx, c); err == nil {
			permitted = c.instance.name
			p.report(Outcome{Result: Cancelled}) // The outer guard takes over the grant.
		}
	}
	c.withdraw()
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.isPending, r.hasWaited, r.permitted = false, true, permitted
	if interruption(ctx) == "" {
		r.rejection = err
	}
}

// followAttempt makes the permit of a stream report to the instance of its latest attempt.
func (p *permitState) followAttempt(c *choice) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.choice.Store(c); p.hasEnded || p.provisional != nil && p.provisional.mayBeQuiet {
		c.rest(true)
	}
}

// Attempt is one attempt of a call, at one instance. End it with Done or Cancel before the call's guard ends. Its
// outcome affects only the instance's weight.
type Attempt struct {
	ctx      context.Context
	choice   choice
	isStream bool
}

// Index returns the index of the chosen instance in the offer's Instances.
func (a *Attempt) Index() int {
	return a.choice.index
}

// Done ends the attempt and reports its outcome. Pass the attempt's error, or nil for a success.
func (a *Attempt) Done(err error) {
	call := ended{Result: Success}
	if err != nil {
		call = a.choice.service.classify(a.ctx, err)
	}
	if call.Result == Timeout {
		if p, ok := a.ctx.Value(permitKey{}).(*permitState); ok {
			call = p.own.excuse(call)
		}
	}
	// Only a stream's guard can tell a hang from the caller's own act.
	if a.isStream && (!call.isFailure() || interruption(a.ctx) != "") {
		a.choice.rest(false)
	} else {
		a.choice.end(call)
	}
}

// Cancel ends an attempt that was not sent.
func (a *Attempt) Cancel() {
	a.choice.end(ended{Result: Cancelled})
}
