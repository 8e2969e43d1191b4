package breakerd

import (
	"context"
	"errors"
	"time"
)

// ErrNoInstances is returned when the list of instances to choose from is empty. It does not count against the service.
var ErrNoInstances = WithOutcome(errors.New("breakerd: the list of instances is empty"), Outcome{Result: Cancelled})

// Choose is like [Do], but also selects one of the service's instances, such as "10.0.0.5:8080" or a URL, and passes it
// to call. It prefers instances that the cluster finds healthy, and those to which this process has few calls in
// flight. It skips an instance whose own breaker rejects calls. The call is rejected only if the service's breaker
// rejects it, or the breakers of all instances do. A broken instance gets no ordinary calls, only an occasional one
// that tests whether it has recovered. The list may differ between calls.
//
// Choose runs call at most once, unless the service handle comes from [Service.Repeatable]. After an instance has
// failed, these choices prefer another one: the next choice with the same context, the client's next choice, and a
// retry after [Retries.Wait]. For a fallback, call Choose inside [DoWithFallback] or [DoWithPolicy].
//
// An instance is reported by its address or label, without credentials and query. A URL's path is sent only as a hash,
// unless it names a database. An entry of an unknown form is reported by its position.
//
// If there is no agent, or the agent provides no weights, an instance is skipped after five consecutive failures,
// except for one call every 5 s.
func Choose[T any](
	ctx context.Context, service *Service, instances []string, call func(ctx context.Context, instance string) (T, error),
) (T, error) {
	return guardChoice(ctx, &choice{caller: ctx, service: service, offered: instances, mayTest: true}, call)
}

// ChooseInOrder is like [Choose], but for a primary with backups. It takes the first instance in the list that neither
// rejects calls nor keeps failing. Load, latency and single failures do not affect the choice. A failing instance still
// gets a few calls, so that its recovery is noticed.
func ChooseInOrder[T any](
	ctx context.Context, service *Service, instances []string, call func(ctx context.Context, instance string) (T, error),
) (T, error) {
	return guardChoice(ctx, &choice{caller: ctx, service: service, offered: instances, isOrdered: true, ignoresOut: true}, call)
}

func guardChoice[T any](ctx context.Context, c *choice, call func(context.Context, string) (T, error)) (result T, err error) {
	if len(c.offered) == 0 {
		return result, ErrNoInstances
	}
	asking := ctx
	if ctx.Err() != nil {
		asking, c.mayTest = context.WithoutCancel(ctx), false
	}
	if err := c.awaitPick(asking); err != nil {
		return result, err
	}
	if c.service.isRepeatable && !isInAttempt(ctx) {
		return repeatChoice(ctx, c, call)
	}
	var outcome ended
	return guard(ctx, c.service, c, func(ctx context.Context) (T, error) {
		c.start()
		return call(ctx, c.offered[c.index])
	}, &outcome)
}

// choice is one call to one of several instances. Once it has started, its table's mutex guards it.
type choice struct {
	caller  context.Context
	service *Service
	offered []string
	table   *instanceTable
	weights *weights  // Those that it was picked by.
	rival   *instance // That of the first attempt, if this is the second.
	candidate

	began, took    time.Duration
	earlier, later *choice // In the table's list of calls that may become overdue.

	ignoresOut bool // Its balancer makes no tests, so only a weight can bring calls back to an instance.
	mayTest    bool

	isOrdered, isInFlight, isOverdue, hasEnded bool
}

// awaitPick picks an instance, after waiting for the weights if the client has no copy. It fails if ctx ends first.
func (c *choice) awaitPick(ctx context.Context) error {
	at := now()
	if !c.subscribe(at) {
		if c.table.source.awaitWeights(ctx, len(c.offered)); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if !c.pick(filter{at: at}) {
		c.pick(filter{at: at, allowsRejecting: true}) // Its breaker provides the rejection.
	}
	return nil
}

// subscribe returns false if the weights must be awaited.
func (c *choice) subscribe(at time.Duration) bool {
	c.table = c.service.agent.instancesOf(c.service)
	return c.table.source.requestWeights(at, len(c.offered))
}

// needsOwnPermit returns whether the call is guarded under the name of its instance. The receiver may be nil.
func (c *choice) needsOwnPermit() bool {
	return c != nil && c.isGuarded
}

// tryInstances runs acquire, which decides a call to p.service. For a choice, it does so until an instance is allowed.
func (p *permitState) tryInstances(ctx context.Context, acquire func() error) error {
	c, service := p.choice.Load(), p.service
	if c == nil {
		return acquire()
	}
	if !c.isInFlight {
		if err := c.awaitPick(ctx); err != nil {
			return err
		}
	}
	for skipped, wasPoolFull := map[string]bool{}, false; ; {
		if c.isGuarded {
			p.service = c.instance.endpoint
		}
		err := acquire()
		if err == nil {
			return nil
		}
		c.withdraw()
		p.service, p.own.worker.hasEnded = service, false
		rejection, ok := err.(*RejectedError)
		if !ok || !c.isGuarded || rejection.Service != c.instance.endpoint.name {
			return err
		}
		// Each attempt may wait in a full pool, which must not add up over a long list.
		isPoolFull := rejection.Code == "pool_full"
		skipped[c.instance.name], c.mayTest = true, false
		if isPoolFull && wasPoolFull || !c.pick(filter{at: now(), skipped: skipped}) {
			return err
		}
		wasPoolFull = wasPoolFull || isPoolFull
	}
}

// nearestChoice returns the choice of this guard or of a related one around it, or nil.
func (p *permitState) nearestChoice() *choice {
	for ; p != nil; p = p.outer {
		if c := p.choice.Load(); c != nil {
			return c
		}
	}
	return nil
}

// reportToInstance precedes the service's report, so that the agent can confine a failure to its instance.
func (p *permitState) reportToInstance(call ended) {
	if c := p.choice.Load(); c != nil {
		p.endChoice(c, call)
	} else if call.isFailure() {
		p.nearestChoice().failInside(call)
	}
}
