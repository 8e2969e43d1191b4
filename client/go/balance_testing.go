package breakerd

// Sends one call to an address that no call has reached since its failures, when the agent asks for that.

import (
	"maps"
	"time"

	"example.com/breakerd/internal/choose"
)

const (
	testInterval      = time.Minute // Of one address.
	callsBetweenTests = 10          // A rare caller must not lose most of its calls to tests.
)

// addressTests limits the tests of one name's addresses.
type addressTests struct {
	calls    int // Since the latest test.
	testedAt map[string]time.Duration
}

// take counts a call, and returns the address that it should test, if any.
func (t *addressTests) take(offered []string, isDue map[string]bool, at time.Duration) string {
	if t.calls++; t.calls <= callsBetweenTests || len(isDue) == 0 {
		return ""
	}
	maps.DeleteFunc(t.testedAt, func(_ string, tested time.Duration) bool { return at-tested >= testInterval })
	for _, address := range offered {
		if _, isTested := t.testedAt[address]; !isTested && isDue[choose.InstanceName(address)] {
			if t.testedAt == nil {
				t.testedAt = map[string]time.Duration{}
			}
			t.calls, t.testedAt[address] = 0, at
			return address
		}
	}
	return ""
}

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
	if address := c.origin.tests.take(c.origin.offered, isDue, at); address != "" {
		c.detour, c.sender = &detour{to: address, isTest: true}, c.sender.spareFor(address)
	}
}

// isBeyondConnectionLimit returns whether the program's own limit would make the call wait. It needs the origin's mutex.
func (c *balancedCall) isBeyondConnectionLimit() bool {
	limit, p := c.sender.base.MaxConnsPerHost, c.origin.pools[c.sender]
	return limit > 0 && p != nil && p.calls >= limit && len(p.lanes) == 0
}
