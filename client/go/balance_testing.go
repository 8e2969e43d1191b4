package breakerd

// Sends one call to an address that no call has reached since its failures, when the agent asks for that.

import "time"

// planTest moves the call to a connection of its own, if it is a test. It needs the origin's mutex.
func (c *balancedCall) planTest(at time.Duration) {
	among := c.newChoice(c.origin.offered)
	if among == nil || c.detour != nil {
		return
	}
	among.subscribe(at)
	isDue := among.table.currentWeights().toTest
	if len(isDue) > 0 && c.isBeyondConnectionLimit() {
		return
	}
	if address := c.origin.tests.Take(c.origin.offered, isDue, at); address != "" {
		c.detour, c.sender = &detour{to: address, isTest: true}, c.sender.spareFor(address)
	}
}

// isBeyondConnectionLimit returns whether the program's own limit would make the call wait. It needs the origin's mutex.
func (c *balancedCall) isBeyondConnectionLimit() bool {
	limit, p := c.sender.base.MaxConnsPerHost, c.origin.pools[c.sender]
	return limit > 0 && p != nil && p.calls >= limit && len(p.lanes) == 0
}
