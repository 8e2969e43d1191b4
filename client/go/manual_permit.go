package breakerd

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Permit allows one call. Report its outcome, on every path.
//
// A permit that is acquired with the context of a related one borrows its grant, so that the call takes one probe or
// slot and counts once. The borrower reports a failure at once. It hands any other outcome back, because the lender
// may still find that the call has failed.
//
// Use a permit for a call that does not fit into [Do], and apply [Permit.Timeout] yourself. For a stream, also use
// [Permit.ExpectStream], [Permit.Responded] and [Permit.Established].
//
// A permit that is dropped without a report ends as [Cancelled] when it is garbage collected. That never happens if the
// context given to [Service.Acquire] refers to it.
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

// ReportError is like [Permit.Report] with the result of [OutcomeOfError], but lets a policy count an ignored status.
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

// ExpectStream marks the call as a stream, which may be healthy and send nothing. If the service is recovering and has
// not responded after a second, the permit is returned, so that another call can probe. It counts as in flight only if
// the service's last ten streams that responded did so within five seconds.
func (p *Permit) ExpectStream() {
	p.ExpectStreamOf("")
}

// ExpectStreamOf is like [Permit.ExpectStream], but compares the call only with streams of the same method.
func (p *Permit) ExpectStreamOf(method string) {
	p.state.expectStream(method)
}

// Responded records that a successful response has begun. If the service is recovering and the call is still open after
// a second, it counts as a success. It no longer counts as in flight.
func (p *Permit) Responded() {
	p.state.nearestChoice().rest(false)
	p.state.responded()
}

// Established ends the call of a stream as a success. Its latency is the time until [Permit.Responded], or else until now.
// It is never a timeout.
func (p *Permit) Established() {
	p.state.established()
	p.stopWatch()
}
