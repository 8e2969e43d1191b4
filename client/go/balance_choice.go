package breakerd

// Translates between the addresses of a name and the instances of a service.

import (
	"context"
	"net/netip"
	"strings"
	"time"
)

// outlierShare is the share of the best weight under which an address loses its connections: over one bad call too many.
const outlierShare = 0.25

var notSent = ended{Result: Cancelled}

// reportsAddresses is false inside [Choose], whose list names the service's instances.
func (c *balancedCall) reportsAddresses() bool {
	return c.sender.dial != nil && !c.permit.isLate && c.permit.nearestChoice() == nil
}

// reportLookup takes the addresses of the family in use. A URL with an address needs no lookup, and has no siblings.
func (c *balancedCall) reportLookup(addresses []string) {
	name, service := strings.ToLower(c.origin.key.host), c.permit.service
	if _, err := netip.ParseAddrPort(name); err != nil && len(addresses) > 0 && c.reportsAddresses() {
		service.agent.instancesOf(service).reportLookup(wireName(name), addresses, now())
	}
}

// newChoice returns nil for a single address, and if the call reports none.
func (c *balancedCall) newChoice(offered []string) *choice {
	if len(offered) < 2 || !c.reportsAddresses() {
		return nil
	}
	return &choice{caller: c.request.Context(), service: c.permit.service, offered: offered}
}

// pickAddress returns an address that was not tried, of which there must be one. The choice may be nil.
func (c *balancedCall) pickAddress(ctx context.Context, offered []string, tried map[string]bool) (string, *choice) {
	if picked := c.newChoice(offered); picked != nil {
		if !picked.subscribe(now()) && len(tried) == 0 {
			picked.table.source.awaitWeights(ctx, len(offered))
		}
		if picked.pick(filter{at: now(), skipped: tried}) || picked.pick(filter{at: now(), skipped: tried, allowsRejecting: true}) {
			return offered[picked.index], picked
		}
	}
	return firstUntried(offered, tried), nil
}

// startChoice counts the call as in flight to its connection's address. It needs the origin's mutex, as does retireOutlier.
func (c *balancedCall) startChoice(k *keptConnection, at time.Duration) {
	if c.choice = c.newChoice(c.origin.offered); c.choice != nil {
		c.choice.subscribe(at)
		c.choice.startAt(k.address)
	}
}

func (c *balancedCall) retireOutlier(k *keptConnection, at time.Duration) {
	among := c.newChoice(c.origin.offered)
	if among == nil {
		return
	}
	among.subscribe(at)
	if share := among.shareOfBest(k.address, at); share == 0 {
		k.isRetired = true
	} else if share < outlierShare && among.weights.spread == 0 {
		c.origin.retireForToken(k, at)
	}
}

// unusedAddress picks one for a further connection, without those that it would soon leave. It is empty if there is no choice.
func (c *balancedCall) unusedAddress(at time.Duration) (address string, isFound bool) {
	offered, skipped := c.origin.offered, map[string]bool{}
	if len(offered) < 2 || c.sender.dial == nil {
		return "", true
	}
	for _, l := range c.pool.lanes {
		skipped[l.target] = true
	}
	among := c.newChoice(offered)
	if among == nil {
		address = firstUntried(offered, skipped)
		return address, address != ""
	}
	among.subscribe(at)
	for range min(len(offered), 2*lanesMax) {
		if !among.pick(filter{at: at, skipped: skipped}) {
			break
		}
		among.withdraw()
		if address = offered[among.index]; !among.isFailing && among.shareOfBest(address, at) >= outlierShare {
			return address, true
		}
		skipped[address] = true
	}
	return "", false
}

// shareOfBest compares the weight of an address with the best offered one. Above outlierShare, it is a lower bound.
func (c *choice) shareOfBest(address string, at time.Duration) float64 {
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	c.weights = c.table.currentWeights()
	own, best := c.weigh(c.table.instance(address, at), at).weight, 0.0
	if own >= outlierShare {
		return own
	}
	for index := range c.offered {
		best = max(best, c.consider(index, &filter{at: at}).weight)
	}
	if best == 0 {
		return 1
	}
	return own / best
}

// startAt starts a call whose instance is already decided.
func (c *choice) startAt(address string) {
	t := c.table
	t.mutex.Lock()
	defer t.mutex.Unlock()
	c.weights, c.began, c.isInFlight = t.currentWeights(), now(), true
	c.instance = t.instance(address, c.began)
	c.instance.inFlight++
	t.failures.noteRetry(c.caller)
	t.watch(c)
}

// failToConnect reports a failure that is not a call of the service, and so excuses none. The receiver may be nil.
func (c *choice) failToConnect(err error) {
	if c == nil {
		return
	}
	outcome := Outcome{Result: Failure, Kind: "connect", OwnFault: OutcomeOfError(err).OwnFault}
	c.table.update(func() {
		confined := c.table.failures.confined
		c.record(ended{Outcome: outcome})
		c.table.failures.confined = min(confined, c.table.failures.confined)
	})
}
