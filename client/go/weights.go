package breakerd

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	weightsRenewal  = 5 * time.Second
	weightsLifetime = 50 * time.Second // The agent pushes changes for a minute.
	weightsMax      = 100_000
)

// weights is the copy of the agent's guidance for the instances of one service. It never changes.
type weights struct {
	instances map[string]guidance // Those that differ from a healthy one.
	toTest    map[string]bool     // Those that the agent asks this process to test.
	guardsAll bool
	slowAfter time.Duration // Zero if no call is overdue.
	spread    float64       // The share of calls that ignore all weights but zero.
	isLocal   bool          // Whether the process judges the instances alone, and reports none.
}

type guidance struct {
	weight               float64
	isFailing, isGuarded bool
	isOut                bool // A balancer that makes tests uses it only for those, and as a last resort.
}

var withoutAgent = &weights{isLocal: true}

func (w *weights) of(name string) guidance {
	g, isListed := w.instances[name]
	if !isListed {
		g.weight = 1
	}
	g.isGuarded = g.isGuarded || w.guardsAll || g.weight == 0
	return g
}

// weightSource provides the weights of an [instanceTable], and takes its reports.
type weightSource interface {
	// requestWeights precedes each pick from a list of this length. It returns false if the pick should await the weights.
	requestWeights(at time.Duration, offered int) bool
	awaitWeights(ctx context.Context, offered int)
	sendReports(isUrgent bool)
	// hasAgent returns whether an agent is connected that takes `lookup` and `testing`. It needs no lock.
	hasAgent() bool
}

// subscription is a tally's request for weights. Changes need the link's mutex.
type subscription struct {
	sent     atomic.Int64 // The time of the last `choosing` on this connection, or zero.
	longest  atomic.Int64 // The longest list since then.
	stated   int64
	incoming map[string]guidance
	toTest   map[string]bool // Those that arrive with the incoming weights.
}

func (l *link) instancesOf(service *Service) *instanceTable {
	return &l.tallyOf(service).instances
}

func (t *tally) requestWeights(at time.Duration, offered int) bool {
	l, s := t.link, &t.subscription
	isFresh := at-time.Duration(s.sent.Load()) < weightsRenewal && int64(offered) <= s.longest.Load()
	if w := t.instances.weights.Load(); w != nil && isFresh || l.isLost.Load() {
		return true
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	t.renewWeights(at, int64(offered))
	return t.instances.weights.Load() != nil || l.problem != ""
}

func (t *tally) awaitWeights(ctx context.Context, offered int) {
	l := t.link
	if t.requestWeights(now(), offered) || l.ask(ctx, nil, "sync\n") == nil {
		return
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if t.subscription.sent.Load() != 0 {
		t.instances.weights.CompareAndSwap(nil, withoutAgent) // An invalid name gets no reply.
	}
}

func (t *tally) sendReports(isUrgent bool) {
	if t.update(func() {}); isUrgent {
		signal(t.link.urgent)
	}
}

func (t *tally) hasAgent() bool {
	return t.link.isConnected.Load()
}

// renewWeights needs the link's mutex, as do the methods below.
func (t *tally) renewWeights(at time.Duration, offered int64) {
	s := &t.subscription
	age, longest := at-time.Duration(s.sent.Load()), max(s.longest.Load(), offered)
	if age >= weightsLifetime {
		t.instances.follow(nil)
	}
	if age >= weightsRenewal || longest > s.stated {
		t.link.unsent = fmt.Appendf(t.link.unsent, "choosing\t%s\t%d\n", t.name, longest)
		signal(t.link.urgent)
		s.sent.Store(int64(at))
		s.stated, longest = longest, 0
	}
	s.longest.Store(longest)
}

// receiveGuidance takes a `weight` or an `out`.
func (t *tally) receiveGuidance(line fields) {
	s := &t.subscription
	if s.incoming == nil {
		s.incoming = map[string]guidance{}
	}
	g, isListed := s.incoming[line.text(2)]
	if !isListed {
		g.weight = 1
	}
	if line.text(0) == "out" {
		g.isOut = true
	} else {
		g.weight, g.isFailing, g.isGuarded = line.share(3), line.text(4) == "1", line.text(5) == "1"
	}
	if isListed || len(s.incoming) < weightsMax {
		s.incoming[line.text(2)] = g
	}
}

func (t *tally) receiveTest(line fields) {
	s := &t.subscription
	if s.toTest == nil {
		s.toTest = map[string]bool{}
	}
	if len(s.toTest) < weightsMax {
		s.toTest[line.text(2)] = true
	}
}

func (t *tally) receiveWeights(line fields) {
	s := &t.subscription
	t.instances.follow(&weights{
		instances: s.incoming, toTest: s.toTest, guardsAll: line.text(2) == "1", slowAfter: line.duration(3), spread: line.share(4),
	})
	s.incoming, s.toTest = nil, nil
}

// loseWeights also discards the unsent reports.
func (t *tally) loseWeights() {
	t.subscription.sent.Store(0)
	t.subscription.incoming, t.subscription.toTest = nil, nil
	t.instances.follow(nil)
	t.instances.drain(nil)
	t.instances.forgetLookups()
}
