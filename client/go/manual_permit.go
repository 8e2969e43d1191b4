package breakerd

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Permit is the permission to make one call. Report the call's outcome on every code path.
//
// Use a permit for a call that does not fit into [Do], and enforce [Permit.Timeout] yourself. For a stream, also use
// [Permit.ExpectStream], [Permit.Responded] and [Permit.Established].
//
// Permits can be nested. If you acquire one with the context of an outer permit for the same service, a parent or an
// endpoint, it shares the outer permit. The call then takes only one probe or one slot of max_concurrent, and counts
// once. The inner permit reports a failure at once. It passes any other outcome to the outer permit, whose holder may
// still find that the call has failed.
//
// A permit that is dropped without a report ends as [Cancelled] when it is garbage collected. It is never collected if
// the context given to [Service.Acquire] refers to it.
type Permit struct {
	state *permitState
	watch atomic.Pointer[dropWatch] // Nil after the report.
}

// dropWatch cancels a call when its [Permit], which has the only reference to the watch, is garbage collected.
type dropWatch struct {
	call atomic.Pointer[permitState]
}

// idleWatches lets permits reuse watches, because setting a finalizer is slow.
var idleWatches = sync.Pool{New: func() any {
	w := &dropWatch{}
	runtime.SetFinalizer(w, func(w *dropWatch) {
		if call := w.call.Load(); call != nil {
			go call.report(Outcome{Result: Cancelled})
		}
	})
	return w
}}

func (p *Permit) startWatch() {
	w := idleWatches.Get().(*dropWatch)
	w.call.Store(p.state)
	p.watch.Store(w)
}

func (p *Permit) stopWatch() {
	if w := p.watch.Swap(nil); w != nil && w.call.CompareAndSwap(p.state, nil) {
		idleWatches.Put(w)
	}
}

// Acquire returns a permit for one call, a [*RejectedError], or the error of a context that has ended.
func (s *Service) Acquire(ctx context.Context) (*Permit, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	state, err := s.acquire(ctx, nil)
	if err != nil {
		return nil, err
	}
	p := &Permit{state: state}
	// The outcomes of a fake must not depend on the garbage collector.
	if _, isReal := s.agent.(*link); isReal {
		p.startWatch()
	}
	return p, nil
}

// Report ends the call. Only the first report counts. An unknown result is logged, and counts as [Ignored].
func (p *Permit) Report(outcome Outcome) {
	switch {
	case outcome.Result == Success && p.state.endPlainSuccess():
	case p.state.service.accepts(outcome):
		p.state.report(outcome)
	default:
		p.state.report(Outcome{Result: Ignored})
	}
	p.stopWatch()
}

// ReportError is like [Permit.Report] with the result of [OutcomeOfError]. It also reports the error's HTTP or gRPC
// status if that is ignored by default, so that a policy's exceptions can count it as a failure.
func (p *Permit) ReportError(err error) {
	if outcome := OutcomeOfError(err); outcome.Result != Success || !p.state.endPlainSuccess() {
		p.state.end(ended{Outcome: outcome, status: ignoredStatus(outcome, err)}.since(p.state.began))
	}
	p.stopWatch()
}

// Context returns the context for the call. Guards that receive it share this permit.
func (p *Permit) Context() context.Context {
	return p.state.context()
}

// Timeout returns the policy's timeout for the call, or zero if it has none.
func (p *Permit) Timeout() time.Duration {
	return p.state.terms.timeout
}

// MayRetry returns false while retries could overload the service.
func (p *Permit) MayRetry() bool {
	return p.state.terms.mayRetry
}

// ExpectStream marks the call as a stream, which may send nothing although the service is healthy. If the service is
// recovering and the stream has no response after a second, the permit is returned to the agent, so that another call
// can be the probe. While the stream waits for its response, it counts as in flight only if each of the service's last
// ten streams that responded did so within five seconds.
func (p *Permit) ExpectStream() {
	p.ExpectStreamOf("")
}

// ExpectStreamOf is like [Permit.ExpectStream], but compares the call only with streams of the same method.
func (p *Permit) ExpectStreamOf(method string) {
	p.state.expectStream(method)
}

// Responded records that a successful response has begun. From then on, the call does not count as in flight. If the
// service is recovering and the call is still open a second later, it counts as a success.
func (p *Permit) Responded() {
	p.state.nearestChoice().rest(false)
	p.state.responded()
}

// Established reports the call of a stream as a success, and ends it. The call's latency is the time until
// [Permit.Responded], or until now if that was not called. It never counts as a timeout, even if it has exceeded the
// policy's timeout.
func (p *Permit) Established() {
	p.state.established()
	p.stopWatch()
}
