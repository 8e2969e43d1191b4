package breakerd

// Sends one call to an avoided address, when the agent asks for that.

import (
	"context"
	"errors"
	"time"
)

// callsBetweenTests precede the test of an address that is not out. A rare caller must not lose most of its calls to tests.
const callsBetweenTests = 10

var errTestIsDue = errors.New("breakerd: the request needs a connection of its own")

// planTest moves the call to a connection of its own, if it is a test. It needs the origin's mutex.
func (c *balancedCall) planTest(at time.Duration) {
	offered := c.origin.offered
	if c.firstAnswer != nil {
		offered = byFamily(c.firstAnswer, c.firstAnswer[0])[0]
	}
	c.mayYield = len(offered) == 0 && c.detour == nil
	among := c.newChoice(offered)
	if among == nil || c.detour != nil {
		return
	}
	among.subscribe(at)
	if c.origin.callsSinceTest++; len(among.table.currentWeights().toTest) == 0 || c.isBeyondConnectionLimit() {
		return
	}
	var due candidate
	among.table.update(func() {
		among.weights = among.table.currentWeights()
		if due = among.dueForTest(&filter{at: at}, c.origin.callsSinceTest > callsBetweenTests); due.isTest {
			among.table.beginTest(due.instance, at)
		}
	})
	if due.isTest {
		c.origin.callsSinceTest = 0
		c.detour, c.sender = &detour{to: offered[due.index], isTest: true}, c.sender.spareFor(offered[due.index])
	}
}

// yieldsToTest returns whether a name's first dial must end, so that its call is planned again now that the addresses are
// known. net/http could give this dial's connection to other calls too.
func (c *balancedCall) yieldsToTest(ctx context.Context, addresses []string) bool {
	c.origin.mutex.Lock()
	mayYield := c.mayYield
	c.origin.mutex.Unlock()
	if !mayYield {
		return false
	}
	among := c.newChoice(byFamily(addresses, addresses[0])[0])
	if among == nil {
		return false
	}
	if !among.subscribe(now()) {
		among.table.source.awaitWeights(ctx, len(among.offered))
	}
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	if !c.mayYield || len(among.table.currentWeights().toTest) == 0 {
		return false
	}
	c.firstAnswer, c.mayYield = addresses, false
	return true
}

// takeFirstAnswer returns nil unless the previous dial has yielded.
func (c *balancedCall) takeFirstAnswer() (addresses []string) {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	addresses, c.firstAnswer = c.firstAnswer, nil
	return addresses
}

// isBeyondConnectionLimit returns whether the program's own limit would make the call wait. It needs the origin's mutex.
func (c *balancedCall) isBeyondConnectionLimit() bool {
	limit, p := c.sender.base.MaxConnsPerHost, c.origin.pools[c.sender]
	return limit > 0 && p != nil && p.calls >= limit && len(p.lanes) == 0
}
