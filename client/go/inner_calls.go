package breakerd

import (
	"context"
	"sync"
	"sync/atomic"
)

// otherServicesMax bounds the memory of a call. Once it is reached, the call's result is not cached.
const otherServicesMax = 64

// innerCalls follows the guards inside a call with the policy's fallback, whose result may be the body of an error.
// A call supersedes those to its service that ended before it began, as a retry does.
type innerCalls struct {
	service *Service
	parent  *innerCalls

	hasNegativeAnswer atomic.Bool // Of any service. A later call does not reset it.

	mutex   sync.Mutex
	related Outcome         // Of the service, its ancestors and its descendants.
	others  map[string]bool // The other services whose last call did not succeed.
	outage  string          // The service whose last call was rejected, or has failed in a way that is attributed to it.
}

// attach follows the guards that receive the context of a call. It precedes that call.
func (c *innerCalls) attach(ctx context.Context) {
	if p, ok := ctx.Value(permitKey{}).(*permitState); ok {
		c.parent, p.observer = p.observer, c
	}
}

// note takes a success when a call begins, and any other outcome when it ends. The receiver may be nil.
func (c *innerCalls) note(name string, call ended) {
	outcome := call.Outcome
	if call.isOutage() {
		c.noteOutage(name)
	}
	for ; c != nil; c = c.parent {
		if outcome.isNegative() {
			c.hasNegativeAnswer.Store(true)
		}
		c.mutex.Lock()
		if outcome.Result == Success && (c.isRelated(name) || !c.isRelated(c.outage)) {
			c.outage = ""
		}
		switch {
		case c.isRelated(name):
			if outcome.Result == Success || !c.related.isFailure() {
				c.related = outcome
			}
		case len(c.others) >= otherServicesMax:
		case outcome.Result == Success:
			delete(c.others, name)
		case c.others == nil:
			c.others = map[string]bool{name: true}
		default:
			c.others[name] = true
		}
		c.mutex.Unlock()
	}
}

// noteOutage takes a rejection, or a failure that is attributed to the service. The receiver may be nil.
func (c *innerCalls) noteOutage(name string) {
	for ; c != nil; c = c.parent {
		c.mutex.Lock()
		if !c.isRelated(c.outage) {
			c.outage = name
		}
		c.mutex.Unlock()
	}
}

func (c *innerCalls) isRelated(name string) bool {
	return name != "" && (isBelow(name, c.service.name) || isBelow(c.service.name, name))
}

// verdict returns whether the service has failed, whether all services have succeeded, and whether one has an outage.
func (c *innerCalls) verdict() (hasFailed, haveSucceeded, hasOutage bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.related.isFailure(), c.related.Result == Success && len(c.others) == 0, c.outage != ""
}
