package scope

import "sync/atomic"

// Level sums up the scopes at a pool, a service or a name, so that its calls can be counted as requests.
type Level struct {
	surplus      atomic.Int64 // The calls in flight beyond one for each scope.
	holding      atomic.Int64 // The scopes with a call in flight.
	waiting      atomic.Int64 // Those whose calls all wait.
	waitingCalls atomic.Int64
	// CountsHolders is off where nothing needs that number. The first call of a scope then writes no shared memory.
	CountsHolders bool
}

// Surplus returns by how much the calls in flight exceed their requests.
func (l *Level) Surplus() int64 {
	return l.surplus.Load()
}

// Counts are calls of one scope at one level, or a change to them.
type Counts struct {
	InFlight, Waiting int64
}

// asRequest returns whether the scope holds a worker, and whether it waits for one.
func (c Counts) asRequest() (holding, waiting int64) {
	if c.InFlight > 0 {
		return 1, 0
	}
	return 0, min(c.Waiting, 1)
}

// Others describes a level as one call sees it.
type Others struct {
	Own Counts // The calls of its own scope.
	// What turns the level's calls, in flight and waiting, into the other requests when it is subtracted.
	Excess Counts
	// The other scopes that hold a worker, if the level counts them, and those that wait.
	Holding, Waiting int64
	Parallel         int64 // Their calls in flight beyond one each.
}

// Others leaves out the scope of the call, which may be nil.
func (c *Call) Others(l *Level) Others {
	var own Counts
	if c != nil {
		c.scope.mutex.Lock()
		defer c.scope.mutex.Unlock()
		own = c.scope.counts.at(l)
	}
	holds, waits := own.asRequest()
	surplus, waiting := l.surplus.Load(), l.waiting.Load()-waits
	others := Others{Own: own, Waiting: waiting, Parallel: surplus - (own.InFlight - holds)}
	others.Excess = Counts{surplus + holds, l.waitingCalls.Load() - waiting}
	if l.CountsHolders {
		others.Holding = l.holding.Load() - holds
	}
	return others
}

// SharesScope returns whether two calls belong to one request. The other may be nil.
func (c *Call) SharesScope(other *Call) bool {
	return other != nil && c.scope == other.scope
}

// Count changes the calls of the scope, even after its end. It does nothing if c is nil.
func (c *Call) Count(change Counts, levels ...*Level) {
	if c != nil {
		c.scope.count(change, levels)
	}
}

func (s *scope) count(change Counts, levels []*Level) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.counts == nil {
		s.counts = &countTable{}
	}
	for _, l := range levels {
		before, after := s.counts.add(l, change)
		held, waited := before.asRequest()
		holds, waits := after.asRequest()
		if l.CountsHolders {
			add(&l.holding, holds-held)
		}
		add(&l.surplus, change.InFlight-(holds-held))
		add(&l.waiting, waits-waited)
		add(&l.waitingCalls, change.Waiting)
	}
}

// add avoids a write to memory that other threads share.
func add(sum *atomic.Int64, change int64) {
	if change != 0 {
		sum.Add(change)
	}
}
