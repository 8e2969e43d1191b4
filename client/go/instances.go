package breakerd

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"example.com/breakerd/internal/base"
	"example.com/breakerd/internal/choose"
	repeatrules "example.com/breakerd/internal/repeat"
)

const (
	instancesMax      = 10_000 // Of one service. Further ones are chosen without state.
	comparedMax       = 64     // The first entries of a list, with which later names are compared. It bounds the cost of a choice.
	cachedTextMax     = 2048
	instanceIdleMax   = 2 * time.Minute
	instanceSweepTime = 30 * time.Second

	// The rule of a process that judges alone.
	failingAfter  = 5
	trialInterval = 5 * time.Second
	lastResort    = 1e-30 // A weight that counts only if no instance has a real one.
)

// instanceTable is what a client knows about the instances of one service. Its mutex may be taken with any other held.
type instanceTable struct {
	service string
	source  weightSource
	weights atomic.Pointer[weights] // Nil without a copy.

	mutex          sync.Mutex
	byText, byName map[string]*instance
	nextSweep      time.Duration
	order          shuffle
	failures       recentFailures
	lateness       *repeatrules.Lateness     // Nil before the first repeatable call.
	lookups        map[string]reportedLookup // By host name and port.
	instanceReports
}

// instance is shared by the entries of a list that have the same name.
type instance struct {
	name               string
	endpoint           *Service // Nil until it is needed, and if its name is invalid.
	isChecked, isKept  bool
	hasAbridgedEntry   bool
	inFlight, failures int
	seen, nextTrial    time.Duration
	testedAt           time.Duration // Zero before its first test.
	// The unsent successes that were on time.
	successes int
	longest   time.Duration
}

func (t *instanceTable) currentWeights() *weights {
	return cmp.Or(t.weights.Load(), withoutAgent)
}

// entry returns the instance of a list's entry. Its position names it, if it has no name or that of an earlier entry.
// It needs the mutex, as do the methods below.
func (t *instanceTable) entry(offered []string, index int, at time.Duration) *instance {
	text := offered[index]
	i := t.instance(text, at)
	if !i.hasAbridgedEntry || !choose.IsAbridged(text, i.name) {
		return i
	}
	isNamesake := func(other string) bool { return other != text && t.instance(other, at).name == i.name }
	if i.name == "" || slices.ContainsFunc(offered[:min(index, comparedMax)], isNamesake) {
		return t.instance("unnamed-"+strconv.Itoa(index+1), at)
	}
	return i
}

func (t *instanceTable) instance(text string, at time.Duration) *instance {
	i := t.byText[text]
	if i == nil {
		if t.byName == nil {
			t.byText, t.byName = map[string]*instance{}, map[string]*instance{}
		}
		name := choose.InstanceName(text)
		if i = t.byName[name]; i == nil {
			if i = (&instance{name: strings.Clone(name), isKept: len(t.byName) < instancesMax}); i.isKept {
				t.byName[i.name] = i
			}
		}
		i.hasAbridgedEntry = i.hasAbridgedEntry || choose.IsAbridged(text, name)
		if i.isKept && len(t.byText) < instancesMax && len(text) <= cachedTextMax {
			t.byText[strings.Clone(text)] = i
		}
	}
	i.seen = at
	return i
}

func (t *instanceTable) forgetIdle(at time.Duration) {
	if at >= t.nextSweep {
		t.nextSweep = at + instanceSweepTime
		clear(t.byText)
		maps.DeleteFunc(t.byName, func(_ string, i *instance) bool { return i.inFlight == 0 && at-i.seen >= instanceIdleMax })
		t.failures.forgetOld(at)
	}
}

func (i *instance) noteFailure() {
	i.failures, i.nextTrial = min(i.failures+1, failingAfter), now()+trialInterval
}

// hasEndpointOf returns whether the instance can have a breaker of its own.
func (i *instance) hasEndpointOf(service *Service) bool {
	if !i.isChecked {
		i.isChecked = true
		if name := service.name + "/" + i.name; base.CheckName(name) == nil {
			i.endpoint = &Service{agent: service.agent, name: name}
		}
	}
	return i.endpoint != nil
}

// isKnownOpen returns whether the copy of its endpoint's decision rejects all calls. Trying it would count a rejection.
func (i *instance) isKnownOpen(at time.Duration) bool {
	t := i.endpoint.tally.Load()
	if t == nil {
		return false
	}
	d := t.decision.Load()
	return d != nil && d.share == 0 && d.rejection.Service == t.name && (d.isForcedOpen() || at-d.received < d.rejection.RetryAfter)
}

// sharedLateness takes the mutex itself.
func (t *instanceTable) sharedLateness() *repeatrules.Lateness {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.lateness == nil {
		t.lateness = repeatrules.NewLateness()
	}
	return t.lateness
}
