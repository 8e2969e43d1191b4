package breakerd

// The admission of a second attempt, which must never feed an overload, and its report.

import (
	"context"
	"errors"
	"fmt"
	"time"

	repeatrules "example.com/breakerd/internal/repeat"
)

var errNoSecond = errors.New("the second attempt is denied")

// secondAttempt is the request for one, with what it has taken so far.
type secondAttempt struct {
	asking   context.Context // Ends with the whole call.
	service  *Service
	first    *permitState
	choice   *choice // May be nil.
	lateness *repeatrules.Lateness
	isLate   bool
	failure  ended // Of the first attempt, unless that is late.

	hasCredit bool
	refund    func()
	watch     *retryWatch  // Scores the attempt, if it follows a quick failure.
	permit    *permitState // Nil if it is denied.
}

// isProbe returns whether the call was allowed although its breaker is not closed. It must directly follow the permit.
func (p *permitState) isProbe() bool {
	// A closed breaker that forbids retries has the same terms.
	l, isReal := p.service.agent.(*link)
	return p.terms.isHonoured || isReal && p.terms.isProbe() && l.tallyOf(p.service).state() != StateClosed
}

// decide sends the request back. Its receiver must start the attempt, or undo it.
func (s *secondAttempt) decide(caller context.Context, decisions chan<- *secondAttempt) {
	s.admit(caller)
	select {
	case decisions <- s:
	case <-s.asking.Done():
		s.undo()
	}
}

func (s *secondAttempt) admit(caller context.Context) {
	if s.hasCredit = s.isLate && s.lateness.Spend(); s.isLate && !s.hasCredit {
		return
	}
	if s.refund = s.service.agent.spendSecond(s); s.refund == nil {
		return
	}
	if s.permit, _ = s.service.acquireFor(caller, s.choice, s); s.permit == nil {
		return
	}
	if s.watch != nil {
		s.permit.watched = &watchedCall{watch: s.watch, isRetry: true}
		s.permit.startWatched()
	}
}

func (s *secondAttempt) undo() {
	if s.choice != nil {
		s.choice.withdraw()
	}
	if s.permit != nil {
		s.permit.withdraw()
	}
	if s.refund != nil {
		s.refund()
	}
	if s.hasCredit {
		s.lateness.Earn(repeatrules.LatePrice)
	}
}

func (s *secondAttempt) report(isSaved bool) {
	l, isReal := s.service.agent.(*link)
	if !isReal {
		return
	}
	t, cause, saved := l.instancesOf(s.service), "failed", 0
	if s.isLate {
		cause = "late"
	}
	if isSaved {
		saved = 1
	}
	t.update(func() {
		if l.isConnected.Load() && len(t.lines) < instanceBytesMax {
			t.lines = fmt.Appendf(t.lines, "repeated\t%s\t%s\t%d\n", t.service, cause, saved)
		}
	})
}

func (l *link) spendSecond(s *secondAttempt) (refund func()) {
	if state := l.state(s.asking, s.service); state != StateClosed && (state != StateUnknown || !l.isAway.Load()) {
		return nil
	}
	t := l.tallyOf(s.service)
	isQuick := s.failure.mayEarnRetry() && t.isQuick(s.failure.took)
	if isQuick {
		s.watch = t.watchRetries()
	}
	budget := t.takeRetry(isQuick)
	if budget == nil {
		return nil
	}
	return func() { t.update(budget.refund) }
}

// acquireSecond makes one attempt of the waiting protocol, whose refusal neither side counts.
func (l *link) acquireSecond(ctx context.Context, p, first *permitState) error {
	// The first attempt has used part of the caller's time, as a wait does.
	if deadline, hasDeadline := p.parent.Deadline(); hasDeadline {
		p.own.shortDeadline = deadline.Sub(epoch)
	}
	p.shareRequestWith(first)
	return p.tryInstances(ctx, func() error {
		t := l.tallyOf(p.service)
		if !t.use.isUncontended() {
			return errNoSecond
		}
		c := waitingCall{permit: p, queue: &waitQueue{tally: t, pool: &l.pool}, wait: time.Microsecond}
		refused, err := c.attemptAt(ctx, t)
		if refused != nil {
			return refused.rejection
		}
		t.waitForDrill(ctx, c.drillDelay)
		return err
	})
}

// shareRequestWith counts both attempts as one request, also without a scope. More requests than workers would lift the reserve.
func (p *permitState) shareRequestWith(first *permitState) {
	first.mutex.Lock()
	defer first.mutex.Unlock()
	if g := first.grant; p.own.request == nil && g != nil && g.state.Load() == grantWaiting {
		p.own.worker.outer = &g.worker
	}
}

// isUncontended returns whether no call of the service waits, and its own pool has a free connection.
func (u *poolUse) isUncontended() bool {
	u.pool.mutex.Lock()
	defer u.pool.mutex.Unlock()
	s := u.service
	return s.waiting+s.permitWaiters == 0 && (s.connections.Size == 0 || max(s.held(), u.held.Load()) < s.connections.Size)
}
