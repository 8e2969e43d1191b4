package breakerd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"example.com/breakerd/internal/base"
	httpparts "example.com/breakerd/internal/http"
)

// Fake is a test double: a client without an agent, whose breakers the test controls. Every change applies to the very
// next call. Pass its Client to the code under test.
//
// If a service's name is invalid, so that a real agent would not guard it, a call to that service returns an error, and
// a method that changes its breaker panics.
type Fake struct {
	*Client
	agent *fakeAgent
}

// NewFake creates a fake whose breakers are all closed.
func NewFake() *Fake {
	agent := &fakeAgent{breakers: map[string]*fakeBreaker{}}
	return &Fake{Client: &Client{agent: agent}, agent: agent}
}

// OpenBreaker rejects all calls to a service and its endpoints, with a RetryAfter of 30 seconds.
func (f *Fake) OpenBreaker(service string) {
	f.change(service, func(b *fakeBreaker) { b.isOpen, b.isForced = true, true })
}

// CloseBreaker allows the calls to a service again.
func (f *Fake) CloseBreaker(service string) {
	f.change(service, func(b *fakeBreaker) { b.isOpen, b.isForced, b.failures = false, false, 0 })
}

// OpenAfter opens a service's breaker after this many failures or timeouts in a row.
func (f *Fake) OpenAfter(service string, failures int) {
	f.change(service, func(b *fakeBreaker) { b.threshold = failures })
}

// CacheResponses gives a service the fallback strategy cached_response.
func (f *Fake) CacheResponses(service string, maxAge time.Duration) {
	rule := fallbackRule{strategy: cachedResponse, ageMax: maxAge, entriesMax: cachedEntries, bytesMax: cachedBytes}
	f.change(service, func(b *fakeBreaker) { b.fallback.follow(rule) })
}

// DefaultValue gives a service the fallback strategy default_value.
func (f *Fake) DefaultValue(service, json string) {
	f.change(service, func(b *fakeBreaker) { b.fallback.follow(fallbackRule{strategy: defaultValue, json: json}) })
}

// Outcomes returns the outcomes of the calls to a service, in order.
func (f *Fake) Outcomes(service string) (outcomes []Outcome) {
	f.Flush()
	f.agent.with(service, func(b *fakeBreaker) { outcomes = slices.Clone(b.outcomes) })
	return outcomes
}

// Rejections returns how many calls to a service were rejected.
func (f *Fake) Rejections(service string) (calls int) {
	f.agent.with(service, func(b *fakeBreaker) { calls = b.rejections })
	return calls
}

func (f *Fake) change(service string, change func(*fakeBreaker)) {
	if err := base.CheckName(service); err != nil {
		panic(err)
	}
	f.agent.with(service, change)
	f.agent.announce()
}

type fakeAgent struct {
	warnings
	redirects
	balancer
	connections
	listeners listeners
	mutex     sync.Mutex
	breakers  map[string]*fakeBreaker
}

type fakeBreaker struct {
	eventStreams
	agent                           *fakeAgent
	isOpen, isForced                bool
	threshold, failures, rejections int
	outcomes                        []Outcome
	announced                       State
	budget                          retryBudget
	fallback                        fallbackStore
	instances                       instanceTable
	traffic                         httpparts.Traffic
}

func (a *fakeAgent) with(service string, use func(*fakeBreaker)) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.breakers[service] == nil {
		a.breakers[service] = &fakeBreaker{agent: a, announced: a.stateOf(service)}
		a.breakers[service].instances = instanceTable{service: service, source: a.breakers[service]}
	}
	use(a.breakers[service])
}

func (a *fakeAgent) acquire(p *permitState, _ time.Duration) error {
	return p.tryInstances(p.parent, func() error { return a.decide(p) })
}

func (a *fakeAgent) decide(p *permitState) (err error) {
	service, into := p.service, &p.own
	if err := base.CheckName(service.name); err != nil {
		return WithOutcome(err, Outcome{Result: Cancelled}) // No fallback may hide it.
	}
	a.with(service.name, func(called *fakeBreaker) {
		into.terms, into.ledger = &terms{mayRetry: true}, called
		if name := a.openBreaker(service.name); name != "" && into.honour.applies() && !a.isForcedOpen(service.name) {
			into.terms = &terms{isHonoured: true}
		} else if name != "" {
			called.rejections++
			err = &RejectedError{name, "open", "test", "opened by the test", "own", 30 * time.Second, nil}
		}
	})
	return err
}

// openBreaker returns the name of a breaker that rejects calls to the service, if any. The caller holds the mutex.
func (a *fakeAgent) openBreaker(service string) string {
	for name, breaker := range a.breakers {
		if breaker.isOpen && isBelow(service, name) {
			return name
		}
	}
	return ""
}

// isForcedOpen returns whether the test itself has opened such a breaker. The caller holds the mutex.
func (a *fakeAgent) isForcedOpen(service string) bool {
	for name, breaker := range a.breakers {
		if breaker.isForced && isBelow(service, name) {
			return true
		}
	}
	return false
}

// stateOf needs the mutex.
func (a *fakeAgent) stateOf(service string) State {
	if a.openBreaker(service) != "" {
		return StateOpen
	}
	return StateClosed
}

// announce delivers changes at once, so that a test need not wait for them.
func (a *fakeAgent) announce() {
	var changes []Event
	a.mutex.Lock()
	for name, b := range a.breakers {
		if state := a.stateOf(name); state != b.announced {
			changes, b.announced = append(changes, Event{Service: name, From: b.announced, To: state}), state
		}
	}
	a.mutex.Unlock()
	slices.SortFunc(changes, func(one, other Event) int { return cmp.Compare(one.Service, other.Service) })
	for _, change := range changes {
		for _, l := range a.listeners.current() {
			l.deliver(context.Background(), change)
		}
	}
}

func (a *fakeAgent) state(_ context.Context, service *Service) (state State) {
	a.with(service.name, func(*fakeBreaker) { state = a.stateOf(service.name) })
	return state
}

func (a *fakeAgent) spendRetry(_ context.Context, service *Service, _ Outcome) (isAllowed bool) {
	a.with(service.name, func(b *fakeBreaker) {
		isAllowed = a.stateOf(service.name) == StateClosed && b.budget.spend(int64(len(b.outcomes)))
	})
	return isAllowed
}

func (a *fakeAgent) spendSecond(s *secondAttempt) (refund func()) {
	if !a.spendRetry(s.asking, s.service, s.failure.Outcome) {
		return nil
	}
	return func() { a.with(s.service.name, func(b *fakeBreaker) { b.budget.refund() }) }
}

func (a *fakeAgent) acquireSecond(_ context.Context, p, _ *permitState) error {
	return a.acquire(p, 0)
}

func (a *fakeAgent) fallbacks(service *Service) (store *fallbackStore) {
	a.with(service.name, func(b *fakeBreaker) { store = &b.fallback })
	return store
}

func (a *fakeAgent) instancesOf(service *Service) (table *instanceTable) {
	a.with(service.name, func(b *fakeBreaker) { table = &b.instances })
	return table
}

func (a *fakeAgent) events() *listeners                { return &a.listeners }
func (*fakeAgent) fellBack(string, fallbackKind, bool) {}
func (*fakeAgent) serves(string)                       {}
func (*fakeAgent) flush() bool                         { return true }
func (*fakeAgent) close()                              {}
func (*fakeAgent) counters() Counters                  { return Counters{} }

// requestWeights guards the instances whose breakers the test controls. Calls to the others count for the service.
func (b *fakeBreaker) requestWeights(time.Duration, int) bool {
	b.agent.mutex.Lock()
	defer b.agent.mutex.Unlock()
	instances := map[string]guidance{}
	for name, endpoint := range b.agent.breakers {
		if name, isEndpoint := strings.CutPrefix(name, b.instances.service+"/"); isEndpoint && endpoint.isOpen {
			instances[name] = guidance{isGuarded: true}
		} else if isEndpoint && endpoint.threshold > 0 {
			instances[name] = guidance{weight: 1, isGuarded: true}
		}
	}
	b.instances.follow(&weights{instances: instances, isLocal: true})
	return true
}

func (*fakeBreaker) awaitWeights(context.Context, int) {}
func (*fakeBreaker) sendReports(bool)                  {}
func (*fakeBreaker) hasAgent() bool                    { return false }

func (b *fakeBreaker) httpTraffic() *httpparts.Traffic { return &b.traffic }

func (b *fakeBreaker) isCurrent(g *grant) bool {
	b.agent.mutex.Lock()
	defer b.agent.mutex.Unlock()
	return b.agent.openBreaker(g.service) == ""
}

func (b *fakeBreaker) report(_ *terms, call ended) ended {
	if call.isFailure() {
		defer b.agent.announce()
	}
	b.agent.mutex.Lock()
	defer b.agent.mutex.Unlock()
	switch call.Result {
	case Cancelled:
		return call
	case Success:
		b.failures = 0
	case Failure, Timeout:
		b.failures++
		b.isOpen = b.isOpen || b.failures == b.threshold
	}
	b.outcomes = append(b.outcomes, call.Outcome)
	return call
}
