package breakerd

import (
	"sync/atomic"
	"time"
)

const (
	quickFailureMax = 250 * time.Millisecond // Unless the service is usually slow.
	// How long a name's calls are followed after [Retries] was last asked. They cannot be plain calls in that time.
	retryWatchTime = time.Minute
)

// retryWatch exists while a name's failures are being retried.
type retryWatch struct {
	retryLoops
	tally *tally
	asked time.Duration // The tally's mutex guards it.
}

// watchRetries starts or extends the watch.
func (t *tally) watchRetries() *retryWatch {
	setOnce(&t.link.hasRetries)
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.retries.Load() == nil {
		t.retries.Store(&retryWatch{tally: t})
	}
	w := t.retries.Load()
	w.asked = now()
	return w
}

// endIdleRetryWatch needs the mutex.
func (t *tally) endIdleRetryWatch() {
	if w := t.retries.Load(); w != nil && now()-w.asked > retryWatchTime {
		t.retries.Store(nil)
	}
}

// retryWatch may return nil.
func (s *Service) retryWatch() *retryWatch {
	if l, isReal := s.agent.(*link); isReal && l.hasRetries.Load() {
		return l.tallyOf(s).retries.Load()
	}
	return nil
}

// watchedCall is a call to a name with a retryWatch.
type watchedCall struct {
	watch        *retryWatch
	began        time.Duration // Zero until it is allowed.
	isRetry      bool
	innerFailure atomic.Pointer[Outcome] // The latest. The guard that has reported it leaves this call cancelled.
	isRenamed    atomic.Bool             // Whether it is reported under a deeper name, so that its own tally does not see it.
}

// watchCall returns nil without a watch.
func (s *Service) watchCall() *watchedCall {
	if w := s.retryWatch(); w != nil {
		return &watchedCall{watch: w, isRetry: w.resume()}
	}
	return nil
}

// startWatched follows the permit.
func (p *permitState) startWatched() {
	if p.watched != nil {
		p.watched.began = now()
	}
	for each := p; each != nil; each = each.outer {
		if c := each.watched; c != nil && c.watch.tally.name != p.service.name {
			c.isRenamed.Store(true)
			return
		}
	}
}

// noteInner takes the outcome of a related guard inside the call. The receiver may be nil, as for end.
func (c *watchedCall) noteInner(outcome Outcome) {
	if c != nil && outcome.isFailure() {
		failure := outcome // Only this copy is allocated.
		c.innerFailure.Store(&failure)
	}
}

func (c *watchedCall) end(outcome Outcome) {
	if c == nil || c.began == 0 {
		return
	}
	if inner := c.innerFailure.Load(); inner != nil && outcome.Result == Cancelled {
		outcome = *inner
	}
	t := c.watch.tally
	if outcome.isFailure() {
		c.watch.noteFailure(outcome.mayEarnRetry() && t.isQuick(now()-c.began))
	}
	if isRenamed := c.isRenamed.Load(); c.isRetry || isRenamed {
		t.mutex.Lock()
		defer t.mutex.Unlock()
		if c.isRetry {
			t.earned.recordRetry(outcome)
		}
		if isRenamed {
			t.earned.recordCalls(outcome, 1)
		}
	}
}

// mayEarnRetry returns whether it is a failure that is no sign of an overload.
func (o Outcome) mayEarnRetry() bool {
	return o.Result == Failure && o.Kind != "http_503" && o.Kind != "grpc_14" && o.RetryAfter == 0
}

func (t *tally) isQuick(took time.Duration) bool {
	t.use.pool.mutex.Lock()
	defer t.use.pool.mutex.Unlock()
	return took <= max(quickFailureMax, t.use.service.reserve.Slow())
}
