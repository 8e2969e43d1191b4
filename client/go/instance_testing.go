package breakerd

// Decides when a call tests an instance for the agent. Everything here needs the table's mutex.

import (
	"fmt"
	"time"
)

// The least time between two tests of one instance. The agent repeats its request until it hears of the test.
const (
	outTestInterval     = 5 * time.Second
	suspectTestInterval = time.Minute
)

// dueForTest returns the zero value if no entry is. A suspect is not out, and only kept connections keep calls from it.
func (c *choice) dueForTest(f *filter, includesSuspects bool) candidate {
	for index := range c.offered {
		entry := c.consider(index, f)
		i, interval := entry.instance, suspectTestInterval
		if entry.isOut {
			interval = outTestInterval
		}
		isOwn := c.isInFlight && c.isTest && c.instance == i
		isAllowed := i.isKept && (i.testedAt == 0 || f.at-i.testedAt >= interval || isOwn)
		if entry.isTest = c.weights.toTest[i.name] && entry.weight > 0 && (entry.isOut || includesSuspects) && isAllowed; entry.isTest {
			return entry
		}
	}
	return candidate{}
}

// beginTest tells the agent at once, so that it asks no other process.
func (t *instanceTable) beginTest(i *instance, at time.Duration) {
	if i.testedAt = at; t.source.hasAgent() && len(t.lines) < instanceBytesMax {
		t.lines, t.isUrgent = fmt.Appendf(t.lines, "testing\t%s\t%s\n", t.service, i.name), true
	}
}
