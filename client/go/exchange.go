package breakerd

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"example.com/breakerd/internal/base"
	httpparts "example.com/breakerd/internal/http"
)

// exchange follows one HTTP request and its response, and reports the call.
type exchange struct {
	request     *http.Request
	permit      *permitState
	balanced    *balancedCall           // Nil without Balance.
	outcome     *ended                  // Receives the call, unless it has a response. Nil unless it is repeatable.
	cancel      context.CancelCauseFunc // Nil unless the policy has a timeout.
	hasTimedOut atomic.Bool
	traffic     *httpparts.Traffic
	began       time.Duration

	isResolving, isConnected atomic.Bool
	stream                   *streamWatch // Set before the body is returned.

	mutex sync.Mutex
	place
	pace                   pace // Of the upload, and then of the download.
	uploadPauses           time.Duration
	sourceErr              error
	redirect               *http.Response // The response, if the caller may follow it.
	status                 string         // The kind of an ignored status.
	hasResponded, hasEnded bool
	closedAs               Result      // Set when the caller closes the body: Abandoned if it had stalled, or else Cancelled.
	timeout                *time.Timer // Limits the wait for the response, and then each wait for its body.
	idle                   *time.Timer // Returns the call's slot if the body is not being read.
	unwatch                func() bool
}

// send makes the call.
func (e *exchange) send(ctx context.Context, base http.RoundTripper) (response *http.Response, err error) {
	e.traffic, e.began = e.permit.httpTraffic(), now()
	e.pace = pace{isWaiting: true, since: e.began}
	transport, _ := base.(*http.Transport)
	ctx = e.trace(ctx, transport != nil && transport.MaxConnsPerHost > 0)
	if e.balanced != nil {
		ctx = e.balanced.attach(ctx)
	}
	// The timeout is a timer, not a deadline, because it must not end a stream or a long download.
	if e.permit.terms.timeout > 0 {
		ctx, e.cancel = context.WithCancelCause(ctx)
		e.timeout = time.AfterFunc(e.permit.terms.timeout, func() {
			e.hasTimedOut.Store(ctx.Err() == nil || e.hasTimedOut.Load())
			e.cancel(context.DeadlineExceeded)
		})
	}
	if isStreamType(e.request.Header.Get("Accept")) {
		e.isQuiet = e.permit.expectStream("")
	}
	e.locked(e.recount)
	sent := e.request.WithContext(ctx)
	e.watchUpload(sent)
	defer func() {
		if response == nil && err == nil {
			e.locked(func() { e.end(outcomeOfPanic(ctx, nil)) })
			e.release()
		}
	}()
	if response, err = e.balanced.roundTrip(base, sent); err != nil {
		return response, e.fail(err, "connect")
	}
	if response != nil {
		if response.Request == sent {
			response.Request = e.request
		} else if response.Request != nil && response.Request.Context() == ctx {
			response.Request = response.Request.WithContext(e.request.Context())
		}
		e.locked(func() { e.receive(response) })
	}
	return response, nil
}

// fail reports an error of the transport, and returns the error for the caller.
func (e *exchange) fail(err error, kind string) error {
	defer e.release()
	e.mutex.Lock()
	defer e.mutex.Unlock()
	outcome, result := OutcomeOfError(err), interruption(e.request.Context())
	// Around a custom transport, http.Client also enforces its timeout through Request.Cancel.
	isCancelled := strings.HasPrefix(err.Error(), "net/http: request canceled")
	if e.hasTimedOut.Load() || isCancelled && result == Timeout {
		result, err = Timeout, context.DeadlineExceeded
	} else if isCancelled && result == "" {
		result = Abandoned
	}
	isBroken := result == "" && outcome.Result == Failure && e.sourceErr == nil
	if isBroken && e.permit.observer != nil && attributionOf(e.request.Context(), err, nil, 0) == attributed {
		e.permit.observer.noteOutage(e.permit.service.name)
	}
	end := streamClosed
	if isBroken {
		end = streamBroken
	} else if cmp.Or(result, outcome.Result) == Timeout {
		end = streamTimedOut
	}
	hasStalled := e.stream.end(end)
	if hasStalled || e.stream != nil && e.closedAs == "" && (isBroken || result == Timeout) {
		e.balanced.breakStream()
	}
	switch {
	case hasStalled:
		e.permit.blameCaller(err, Timeout)
	case e.sourceErr != nil:
		e.permit.blameCaller(err, Cancelled)
		e.end(Outcome{Result: Cancelled})
	case e.closedAs != "" && result != Timeout:
		e.permit.blameCaller(err, e.closedAs)
	case result == Timeout && e.isResolving.Load() && !e.isConnected.Load() && !e.hasResponded:
		e.end(ownFault)
	case result != "" && e.queuedSince != 0:
		if e.endInQueue(result); result == Abandoned {
			e.permit.blameCaller(err, Abandoned)
		}
	case result != "":
		if !e.interrupt(result) && result != Timeout {
			e.permit.blameCaller(err, Cancelled)
		} else if result == Abandoned {
			e.permit.blameCaller(err, Abandoned)
		}
	case e.idleConnection.MayBeDead() && isDisconnection(outcome, err):
		e.endUncounted(lostConnection)
	default:
		if outcome.Result == Failure {
			outcome.Kind = kind
		}
		e.status = ignoredStatus(outcome, err)
		e.end(outcome)
	}
	return err
}

// release frees the context of the policy's timeout, and the connection.
func (e *exchange) release() {
	e.locked(e.releaseLocked)
}

func (e *exchange) releaseLocked() {
	e.leavePlace()
	e.balanced.release()
	if e.unwatch != nil {
		e.unwatch()
	}
	if e.cancel != nil {
		e.timeout.Stop()
		e.cancel(nil)
	}
}

// locked holds the mutex, which the methods below need.
func (e *exchange) locked(change func()) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	change()
}

func (e *exchange) receive(response *http.Response) {
	e.hasResponded, e.uploadPauses, e.pace = true, e.pace.callersTime(), pace{since: now()}
	e.traffic.Hear(e.pace.since)
	e.isQuiet = false
	e.leaveQueue()
	e.noteFirstByte()
	e.recount()
	base.SetTimer(e.timeout, false, 0)
	outcome := OutcomeOfStatus(response.StatusCode, response.Header)
	e.permit.attempt.Load().noteAnswer(outcome, response.Header)
	e.status = ignoredHTTP(outcome, response.StatusCode)
	if isRedirect(response) {
		e.redirect = response
	}
	isStream := outcome.Result == Success && e.redirect == nil && isStream(response)
	// The body of an upgrade is also a writer, and no longer depends on the context.
	isComplete := response.StatusCode == http.StatusSwitchingProtocols || response.Body == nil || response.Body == http.NoBody
	if isComplete {
		e.releaseLocked()
	} else {
		response.Body = &download{ReadCloser: response.Body, exchange: e, isStream: isStream}
	}
	switch {
	case isStream && !isComplete:
		e.stream, e.hasEnded = watchStream(e.permit, e.balanced), true
		e.unwatch = context.AfterFunc(e.request.Context(), e.endIfUnread)
	case isStream:
		e.balanced.end(ended{Outcome: outcome})
		e.permit.established()
	case isComplete || outcome.Result != Success || response.ContentLength == 0 || e.request.Method == http.MethodHead:
		e.end(outcome)
	default:
		e.permit.responded()
		// A body that is never closed must not hold its permit for good.
		e.unwatch = context.AfterFunc(e.request.Context(), e.endIfUnread)
		if e.permit.holdsSlot() {
			e.idle = time.AfterFunc(streamWait, e.endIfUnread)
		}
	}
}

// turn begins a wait for the service, or for the caller. After an interruption, the service has no further turn.
func (e *exchange) turn(isWaiting bool) {
	isWaiting = isWaiting && interruption(e.request.Context()) == "" && !e.hasTimedOut.Load()
	e.pace.turn(isWaiting)
	e.stream.turn(isWaiting)
	e.recount()
	if !e.hasEnded {
		e.permit.setWaiting(isWaiting)
		base.SetTimer(e.idle, !isWaiting, streamWait)
	}
}

// interrupt ends a call that was cut short, and returns whether that may count against the service.
func (e *exchange) interrupt(result Result) bool {
	isTransfer := e.hasResponded || e.pace.callersTime() > 0
	counts := !isTransfer || e.pace.blamesService(result) || e.hasResponded && e.hasTimedOut.Load()
	switch {
	case counts:
	case e.hasResponded:
		result = Success
	default:
		result = Cancelled
	}
	e.end(Outcome{Result: result})
	return counts
}

// end reports the call, with a latency that leaves out the caller's time and the queue.
func (e *exchange) end(outcome Outcome) {
	if !e.hasEnded {
		e.report(e.measure(outcome))
	}
}

// endUncounted ends a call that says nothing about the service.
func (e *exchange) endUncounted(outcome Outcome) {
	if !e.hasEnded {
		e.report(ended{Outcome: outcome, countsAs: Cancelled})
	}
}

// measure leaves it to the agent to judge a timeout whose time the queue has mostly used.
func (e *exchange) measure(outcome Outcome) ended {
	callersTime, queueTime := e.uploadPauses+e.pace.callersTime(), time.Duration(e.permit.queueTime.Load())
	call := e.permit.soFar(outcome, callersTime)
	call.status = e.status
	if outcome.Result == Timeout && outcome.Kind != poolTimeout && queueTime > 0 {
		if took := cmp.Or(call.took, max(now()-e.began-callersTime-queueTime, 1)); took < queueTime {
			call.took, call.countsAs = took, Abandoned
		}
	}
	return call
}

func (e *exchange) report(call ended) {
	e.hasEnded = true
	e.recount()
	base.SetTimer(e.idle, false, 0)
	if e.unwatch != nil {
		e.unwatch()
	}
	if e.outcome != nil && !e.hasResponded {
		*e.outcome = call
	}
	e.balanced.end(call)
	if e.redirect != nil && call.Result == Success {
		e.permit.service.agent.openRedirects().hold(e.redirect, e.permit, call)
	} else {
		e.permit.end(call)
	}
}
