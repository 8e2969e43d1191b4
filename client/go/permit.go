package breakerd

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	httpparts "example.com/breakerd/internal/http"
	"example.com/breakerd/internal/scope"
)

// permitState is one allowed call, of a guard or of a [Permit].
type permitState struct {
	parent    context.Context
	service   *Service
	enclosing *permitState                 // The nearest permit around this one, of any service.
	outer     *permitState                 // The nearest related one.
	observer  *innerCalls                  // Nil outside of [DoWithPolicy].
	choice    atomic.Pointer[choice]       // Nil unless the call goes to a chosen instance.
	attempt   atomic.Pointer[attemptState] // Nil unless the call is an attempt of a repeatable one, or runs inside it.
	watched   *watchedCall                 // Nil unless failures of its name are being retried.
	own       grant
	honour    honour
	terms     *terms
	began     time.Duration
	queueTime atomic.Int64 // Its finished waits for a connection of an HTTP client.
	borrows   bool
	isLate    bool // The context had ended before the call, which therefore says nothing about the service.

	mutex sync.Mutex
	held
	plain                             *decision // The copy that has allowed the call in an ample pool. Nil once a guard has run inside it.
	slot                              *slot     // Nil before the first inner call, and after the end.
	provisional                       *provisional
	innerStreams                      *eventStreams // Those of the latest event stream inside this guard, or nil.
	callersErrs                       []callersErr  // The latest errors that an inner guard has found to be the caller's own.
	isLent, hasInnerFailure, hasEnded bool
	hasLeftLoan                       bool  // It has ended before its stream, which hands the grant back to the next lender.
	innerWaiters                      int32 // The related calls inside this one that wait for a permit.
}

// held is what a permit lends.
type held struct {
	grant   *grant // Nil once it is used up.
	pending *ended // The outcome of the last inner call, not yet reported.
	sampled int64  // The share that selected a call whose grant was returned unused.
}

// grant is the right to report one call.
type grant struct {
	service string
	terms   *terms
	ledger  ledger
	began   time.Duration // Zero if the call is not timed.
	state   atomic.Int32
	worker  worker
	request *scope.Call // Nil without a request scope.
	honour  *honour     // That of the outer permit, for a borrower of the same name.
	// The caller's deadline if a wait has used part of its time, and otherwise zero.
	shortDeadline time.Duration
}

// The states of a grant.
const (
	grantWaiting  int32 = iota
	grantResting        // Its call is open, but is not reported as in flight.
	grantReturned       // Its call is open, and the agent has its permit back.
	grantUsed
)

// ledger receives the outcomes of one service.
type ledger interface {
	// report returns the call as it was counted.
	report(terms *terms, call ended) ended
	isCurrent(g *grant) bool
	httpStreams() *eventStreams
	httpTraffic() *httpparts.Traffic
}

// ended is a finished call.
type ended struct {
	Outcome
	took     time.Duration // Zero if the call was not timed.
	classes  string        // Further names of its error, separated by commas.
	status   string        // The kind of an ignored HTTP or gRPC status.
	isChosen bool          // By the application, with WithOutcome.
	// Empty, or the result that is reported instead. Fallbacks, retries and enclosing guards still see the outcome.
	countsAs Result
	// Of its error. It is examined only inside [DoWithPolicy].
	attribution attribution
}

// since returns the call with its duration, if it is timed.
func (e ended) since(began time.Duration) ended {
	if began != 0 {
		e.took = max(now()-began, 1)
	}
	return e
}

func (s *Service) acquire(ctx context.Context, choice *choice) (*permitState, error) {
	return s.acquireFor(ctx, choice, nil)
}

// acquireFor decides a second attempt, or any other call if that is nil.
func (s *Service) acquireFor(ctx context.Context, choice *choice, second *secondAttempt) (*permitState, error) {
	s.agent.openRedirects().settleBefore(ctx, s.name)
	p := &permitState{parent: ctx, service: s, watched: s.watchCall()}
	p.choice.Store(choice)
	p.enclosing, _ = ctx.Value(permitKey{}).(*permitState)
	if p.enclosing != nil {
		p.observer = p.enclosing.observer
		p.attempt.Store(p.enclosing.attempt.Load())
	}
	p.borrow()
	p.joinRequest()
	if g := p.grant; g != nil && !choice.needsOwnPermit() && g.covers(p.service.name, p.pending) {
		if p.pending != nil {
			g.setResting(false)
		}
		p.terms, p.pending = g.terms, nil
		if g.began != 0 {
			p.began = now()
		}
		p.observer.note(p.service.name, ended{Result: Success})
		p.startWatched()
		return p, nil
	} else if g != nil {
		if p.pending == nil && g.terms.isPermit && g.state.Load() != grantUsed {
			p.sampled = g.terms.share
		}
		g.settle(p.pending)
		p.grant, p.pending = nil, nil
	}
	p.findLenders(s.wait > 0 && second == nil)
	p.own.worker.outer = p.outerWorker()
	if second != nil {
		if err := s.agent.acquireSecond(second.asking, p, second.first); err != nil {
			p.withdraw()
			return nil, err
		}
	} else if err := s.agent.acquire(p, s.wait); err != nil {
		p.hasInnerFailure = true
		p.report(Outcome{Result: Cancelled})
		if rejection, ok := err.(*RejectedError); ok {
			p.observer.noteOutage(p.service.name)
			s.agent.events().rejected(ctx, s.name, rejection)
		}
		return nil, err
	}
	p.observer.note(p.service.name, ended{Result: Success})
	p.startWatched()
	p.own.service = p.service.name
	if p.own.honour != nil {
		p.own.honour.isInUse.Store(p.own.terms.isHonoured)
	}
	p.held, p.terms, p.began = held{grant: &p.own}, p.own.terms, p.own.began
	if p.borrows {
		p.outer.mutex.Lock()
		p.outer.held = held{grant: &p.own}
		p.outer.mutex.Unlock()
	}
	return p, nil
}

// admit is like Acquire, but also allows a call whose context has ended, so that it behaves as without the guard.
func (s *Service) admit(ctx context.Context, choice *choice) (*permitState, error) {
	if ctx.Err() == nil {
		return s.acquire(ctx, choice)
	}
	p, err := s.acquire(ctx, choice)
	if err != nil {
		return nil, ctx.Err()
	}
	p.isLate = true
	return p, nil
}

// borrow finds the nearest related permit, and takes what it holds unless a concurrent call has done so.
func (p *permitState) borrow() {
	for outer := p.enclosing; outer != nil && p.outer == nil; outer = outer.enclosing {
		isDeeper := isBelow(outer.service.name, p.service.name)
		if outer.service.agent != p.service.agent || !isDeeper && !isBelow(p.service.name, outer.service.name) {
			continue
		}
		outer.mutex.Lock()
		if outer.plain = nil; !outer.hasEnded {
			p.outer, p.borrows = outer, !outer.isLent
			p.own.shortDeadline = outer.own.shortDeadline
		}
		if p.borrows {
			outer.keepSlot()
			p.held, outer.isLent = outer.held, true
			if isDeeper {
				p.service = outer.service // An outcome counts for a service and its ancestors.
				p.own.honour = outer.sharedHonour()
			}
		}
		outer.mutex.Unlock()
	}
}

func (p *permitState) report(outcome Outcome) {
	p.end(ended{Outcome: outcome}.since(p.began))
}

// withdraw ends a call that was never made, without telling the guards around it.
func (p *permitState) withdraw() {
	p.observer = nil
	p.end(notSent)
}

func (p *permitState) end(call ended) {
	hasLost := p.hasLost()
	if p.isLate || hasLost {
		call = ended{Result: Cancelled}
	}
	p.mutex.Lock()
	p.noteHang(call)
	if !p.hasEnded && call.Result != Success && !hasLost {
		p.observer.note(p.service.name, call)
		p.attempt.Load().noteAnswer(call.Outcome, nil)
	}
	own, hasEnded, hasInnerFailure := p.held, p.hasEnded, p.hasInnerFailure
	isOwnAnswer := p.answersItself()
	if p.innerStreams != nil && !hasEnded {
		if p.hasLeftLoan = p.isLent && p.borrows && call.Result == Success; call.isFailure() {
			p.innerStreams.noteTrouble()
		}
	}
	hasLeftLoan := p.hasLeftLoan
	if !call.isFailure() || hasInnerFailure {
		switch {
		case p.isLent:
			own.grant = nil // The inner call outlives this one, as a response body does, and reports when it ends.
		case own.pending != nil && own.pending.Result == Abandoned && call.Result == Cancelled:
			// A rejection has cut the inner call short.
		case own.pending != nil && !hasLost:
			call = *own.pending
		case hasInnerFailure:
			call = ended{Result: Cancelled}
		}
	}
	p.slot.end()
	// The grant may be that of an inner call, whose lifted context must become unreachable from its parent.
	p.hasEnded, p.slot, p.grant = true, nil, nil
	p.mutex.Unlock()
	if hasEnded {
		return
	}
	p.watched.end(call.Outcome)
	p.reportToInstance(p.own.excuse(call))
	if hasLost {
		own.grant.settle(&call) // Or else the lender would report the winner's result with it.
	}
	if hasLeftLoan || p.outer == nil || !p.outer.takeBack(p.borrows, own, call, hasInnerFailure) {
		own.grant.settle(&call)
	}
	if isOwnAnswer {
		noteProgress(p.own.request, p.service, p.terms, call)
	}
}

// takeBack records the end of an inner call, and returns whether this permit will report it.
func (p *permitState) takeBack(wasLent bool, inner held, call ended, hasInnerFailure bool) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.watched.noteInner(call.Outcome)
	p.hasInnerFailure = p.hasInnerFailure || hasInnerFailure || call.isFailure()
	if wasLent && p.hasLeftLoan {
		return p.outer.takeBack(true, inner, call, p.hasInnerFailure)
	}
	if !wasLent || p.hasEnded {
		return false
	}
	p.isLent = false
	switch {
	case call.isFailure():
		p.held = held{}
		return false
	case call.Result != Cancelled:
		p.held = held{grant: inner.grant, pending: &call}
	case inner.grant != p.grant:
		p.held = held{grant: inner.grant, sampled: inner.sampled}
	}
	p.grant.setResting(p.pending != nil)
	p.yieldToWaiters()
	return true
}

// callersErr is an error that the caller's own act has caused.
type callersErr struct {
	err    error
	result Result // Timeout for a stalled stream, Abandoned for any other wait for the service, and otherwise Cancelled.
}

// callersErrsMax bounds the memory of a guard that runs for long.
const callersErrsMax = 256

// blameCaller tells the related guards around this one how to count such an error.
func (p *permitState) blameCaller(err error, result Result) {
	for outer := p.outer; outer != nil; outer = outer.outer {
		outer.mutex.Lock()
		outer.callersErrs = append(outer.callersErrs[max(len(outer.callersErrs)+1-callersErrsMax, 0):], callersErr{err, result})
		outer.mutex.Unlock()
	}
}

// callersResult is empty unless err wraps such an error. The permit may be nil.
func (p *permitState) callersResult(err error) Result {
	if p == nil {
		return ""
	}
	p.mutex.Lock()
	known := p.callersErrs
	p.mutex.Unlock()
	for _, k := range slices.Backward(known) {
		if slices.ContainsFunc(causes(err), func(cause error) bool { return isSame(cause, k.err) }) {
			return k.result
		}
	}
	return ""
}

func (p *permitState) context() context.Context {
	return (*permitContext)(p)
}

// covers returns whether the grant allows an inner call. After an earlier inner call, only the permit of a recovering
// service does, because a second one might be rejected halfway through the outer call.
func (g *grant) covers(service string, earlier *ended) bool {
	if earlier != nil && (!g.terms.isProbe() || earlier.Result == Abandoned) {
		return false
	}
	// Local breakers have no hierarchy, so only the probe's own outcome closes its breaker.
	isLocalProbe := g.terms.isProbe() && !g.terms.isPermit
	return (g.service == service || isLocalProbe) && g.state.Load() != grantUsed && g.ledger.isCurrent(g)
}

// settle reports a call, or returns the grant unused.
func (g *grant) settle(call *ended) {
	if g == nil {
		return
	}
	reported, counted := g.terms, ended{Result: Cancelled}
	switch g.state.Swap(grantUsed) {
	case grantUsed:
		return
	case grantResting:
		g.tally().addInFlight(1)
	case grantReturned:
		g.tally().addInFlight(1)
		reported = &terms{}
	}
	if call != nil {
		counted = g.excuse(*call)
	}
	g.honour.record(reported, counted)
	g.worker.end(g.ledger.report(reported, counted))
}

// excuse returns the call as it counts. A timeout is an abandoned call if a wait has used part of its time.
func (g *grant) excuse(call ended) ended {
	if call.countsAs != "" {
		return ended{Result: call.countsAs, took: call.took}
	}
	if call.Result == Timeout && g.shortDeadline != 0 && now() >= g.shortDeadline {
		return ended{Result: Abandoned, took: call.took}
	}
	return call
}

// send starts an allowed call, and times it if the pool needs its duration.
func (g *grant) send() {
	if g.worker.send() && g.began == 0 {
		g.began = now()
	}
}

// isBelow returns whether a name is the ancestor itself or one of its descendants.
func isBelow(name, ancestor string) bool {
	rest, found := strings.CutPrefix(name, ancestor)
	return found && (rest == "" || rest[0] == '/')
}

type permitKey struct{}

// permitContext makes a permit its own context, which saves an allocation.
type permitContext permitState

func (c *permitContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }
func (c *permitContext) Done() <-chan struct{}       { return c.parent.Done() }
func (c *permitContext) Err() error                  { return c.parent.Err() }

// AfterFunc lets a derived context follow a [timeoutContext] further out without a goroutine.
func (c *permitContext) AfterFunc(run func()) func() bool { return context.AfterFunc(c.parent, run) }

func (c *permitContext) Value(key any) any {
	if _, ok := key.(permitKey); ok {
		return (*permitState)(c)
	}
	return c.parent.Value(key)
}

var epoch = time.Now().Add(-time.Hour)

// now reads the monotonic clock. The result is never zero.
func now() time.Duration {
	return time.Since(epoch)
}
