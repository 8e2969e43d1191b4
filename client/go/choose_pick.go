package breakerd

// The rule that picks an instance. All functions but pick need the table's mutex.

import (
	"math/rand/v2"
	"slices"
	"time"
)

// candidate is an entry of a choice's list.
type candidate struct {
	instance *instance
	index    int
	guidance
	isTrial bool // Of an instance that this process has found to be failing.
	isTest  bool // One that the agent has asked for.
}

// filter says which instances a pick may take.
type filter struct {
	at               time.Duration
	skipped          map[string]bool // The names that have rejected this call.
	avoided          []string        // The names that a retry leaves out.
	previous         *instance       // That of the call's previous attempt, or nil.
	permitted        string          // A name whose breaker has allowed the call.
	allowsRejecting  bool
	hasServicePermit bool // It does not cover a guarded instance.
}

// pick counts the call as in flight to an instance. It returns false, and changes nothing, if none is usable.
func (c *choice) pick(f filter) bool {
	c.table.mutex.Lock()
	defer c.table.mutex.Unlock()
	return c.pickLocked(f)
}

func (c *choice) pickLocked(f filter) bool {
	c.table.forgetIdle(f.at)
	c.weights = c.table.currentWeights()
	var picked candidate
	// A retry has already lost one attempt.
	if len(c.weights.toTest) > 0 && c.mayTest && !f.allowsRejecting && len(c.table.failures.toAvoid(c.caller, f.at)) == 0 {
		picked = c.dueForTest(&f, false)
	}
	if c.isOrdered {
		picked = c.firstUsable(&f)
	} else if !picked.isTest {
		// Avoiding a failed instance would overload the healthy ones too.
		isSpread := happens(c.weights.spread)
		if !isSpread {
			c.avoidFailed(&f)
		}
		picked = c.betterOfTwo(&f, isSpread)
	}
	if picked.instance == nil {
		return false
	}
	c.withdrawLocked()
	c.candidate, c.isInFlight = picked, true
	if c.instance.inFlight++; c.isTrial {
		c.instance.nextTrial = f.at + trialInterval
	}
	if c.isTest {
		c.instance.testedAt = f.at // No other call may take the test while this one waits for its permit.
	}
	return true
}

// consider returns an entry, whose weight is zero if the filter excludes it.
func (c *choice) consider(index int, f *filter) candidate {
	entry := c.weigh(c.table.entry(c.offered, index, f.at), f.at)
	entry.index = index
	if name := entry.instance.name; f.skipped[name] || slices.Contains(f.avoided, name) || f.hasServicePermit && entry.isGuarded {
		entry.weight = 0
	} else if c.rival != nil && (name == c.rival.name || entry.isFailing || entry.isTrial) {
		entry.weight = 0
	} else if f.allowsRejecting || name == f.permitted {
		entry.weight = max(entry.weight, lastResort)
	}
	return entry
}

func (c *choice) weigh(i *instance, at time.Duration) candidate {
	entry := candidate{instance: i, guidance: c.weights.of(i.name)}
	entry.isGuarded = entry.isGuarded && i.hasEndpointOf(c.service)
	if entry.isGuarded && i.isKnownOpen(at) {
		entry.weight = 0
	}
	if entry.isOut && !c.ignoresOut {
		entry.weight, entry.isFailing = min(entry.weight, lastResort), true
	}
	if c.weights.isLocal && i.failures >= failingAfter {
		if entry.isTrial = at >= i.nextTrial; !entry.isTrial {
			entry.weight, entry.isFailing = min(entry.weight, lastResort), true
		}
	}
	return entry
}

func (c *choice) firstUsable(f *filter) (firstFailing candidate) {
	for index := range c.offered {
		switch entry := c.consider(index, f); {
		case entry.weight == 0:
		case !entry.isFailing || c.otherCalls(entry.instance) == 0 && happens(entry.weight):
			return entry
		case firstFailing.instance == nil:
			firstFailing = entry
		}
	}
	return firstFailing
}

// betterOfTwo visits the list in random order, accepts entries by their weights, and takes the less busy of the first two.
func (c *choice) betterOfTwo(f *filter, ignoresWeights bool) candidate {
	var accepted, drawn candidate
	total := 0.0
	defer c.table.order.restore()
	for range c.offered {
		switch entry := c.consider(c.table.order.next(len(c.offered)), f); {
		case entry.weight == 0:
		case ignoresWeights:
			return entry
		case !happens(entry.weight):
			if total += entry.weight; happens(entry.weight / total) {
				drawn = entry
			}
		case accepted.instance == nil:
			accepted = entry
		case c.otherCalls(entry.instance) < c.otherCalls(accepted.instance):
			return entry
		default:
			return accepted
		}
	}
	if accepted.instance == nil {
		return drawn
	}
	return accepted
}

// otherCalls returns an instance's calls in flight without this one, which still has its first pick while it picks again.
func (c *choice) otherCalls(i *instance) int {
	if c.isInFlight && c.instance == i {
		return i.inFlight - 1
	}
	return i.inFlight
}

// avoidFailed leaves out each instance whose call this one may repeat, if another has at least a quarter of its weight.
func (c *choice) avoidFailed(f *filter) {
	instances := c.table.failures.toAvoid(c.caller, f.at)
	if f.previous != nil {
		instances = slices.Insert(instances, 0, f.previous)
	}
	for _, failed := range instances {
		least := c.weigh(failed, f.at).weight / 4
		for index := range c.offered {
			if other := c.consider(index, f); other.instance.name != failed.name && other.weight > 0 && other.weight >= least {
				f.avoided = append(f.avoided, failed.name)
				break
			}
		}
	}
}

func happens(probability float64) bool {
	return probability >= 1 || probability > 0 && rand.Float64() < probability
}

// shuffle is a Fisher-Yates shuffle whose cost depends only on how many indexes are drawn.
type shuffle struct {
	indexes []int
	drawn   int
}

func (s *shuffle) next(length int) int {
	for len(s.indexes) < length {
		s.indexes = append(s.indexes, len(s.indexes))
	}
	rest := s.indexes[s.drawn:length]
	other := rand.IntN(len(rest))
	rest[0], rest[other] = rest[other], rest[0]
	s.drawn++
	return rest[0]
}

// restore puts each index back into its own place.
func (s *shuffle) restore() {
	for place, index := range s.indexes[:s.drawn] {
		if s.indexes[place] = place; index >= s.drawn {
			s.indexes[index] = index
		}
	}
	s.drawn = 0
}
