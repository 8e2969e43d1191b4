package breakerd

import (
	"context"
	"time"

	poolrules "example.com/breakerd/internal/pool"
)

// refusal is the result of an attempt that was not allowed. It is counted only when a call ends with it.
type refusal struct {
	rejection *RejectedError
	at        time.Duration
	countedIn rejectionCount
	wouldWait bool // Whether the pool would make an ordinary call wait, instead of rejecting it.
}

// isHang returns whether a hang has outlasted the patience, so that only jobs wait.
func (r *refusal) isHang() bool {
	return !r.wouldWait && (r.countedIn == inPoolLine || r.rejection.Code == "pool_full")
}

// isPause returns whether even a call without a wait would wait through this.
func (r *refusal) isPause() bool {
	return r.wouldWait || r.rejection.Code == "calls_overdue"
}

// rejectionCount is the line that tells the agent of a rejection.
type rejectionCount int

const (
	inNoLine rejectionCount = iota
	inUsedLine
	inPoolLine
	inWaitingLine
)

// attempt fills in the call's grant, or returns a refusal or the context's error.
func (c *waitingCall) attempt(ctx context.Context) (refused *refusal, err error) {
	err = c.permit.tryInstances(ctx, func() (err error) {
		t := c.queue.tally
		if c.permit.choice.Load().needsOwnPermit() {
			t = t.link.tallyOf(c.permit.service)
		}
		if refused, err = c.attemptAt(ctx, t); refused != nil {
			return refused.rejection
		}
		return err
	})
	if refused != nil {
		return refused, nil
	}
	return nil, err
}

func (c *waitingCall) attemptAt(ctx context.Context, t *tally) (*refusal, error) {
	into := &c.permit.own
	if admission := c.takeWorker(&t.use); admission != poolrules.AllowCall {
		return &refusal{t.poolRejection(), now(), inPoolLine, admission != poolrules.RejectCall}, nil
	}
	refused, err := c.decide(ctx, t)
	if refused != nil || err != nil {
		into.worker.end(ended{})
	} else if (into.worker.send() || c.place != nil) && into.began == 0 {
		into.began = now()
	}
	return refused, err
}

func (c *waitingCall) takeWorker(u *poolUse) (admission poolrules.Admission) {
	w, queued := &c.permit.own.worker, int64(0)
	if c.place != nil {
		queued = 1
	}
	u.pool.change(func() {
		w.attach(u, c.permit.own.request)
		w.replaceOuter(1)
		w.hasEnded, admission = false, u.admitAttempt(w.request, queued, isJob(c.wait))
		w.endAdmission(admission == poolrules.AllowCall)
	})
	return admission
}

func (c *waitingCall) decide(ctx context.Context, t *tally) (*refusal, error) {
	into := &c.permit.own
	if d := t.decision.Load(); d.allowsAll() && !t.needsConfirmation() {
		into.terms, into.ledger, into.began = &d.terms, t, t.allow(d.timesAll)
		return nil, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	wasOpen := t.link.open.Err() == nil
	answer := t.link.sendAcquire(ctx, t, into, 0, c.wait)
	switch {
	case answer.text(0) == "granted":
		t.acceptPermit(answer, into)
		c.drillDelay = answer.duration(1)
		return nil, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case answer.text(0) == "rejected":
		return refusalIn(answer), nil
	case answer == nil && wasOpen && !c.mayGoUnguarded(t):
		return &refusal{t.localRejection("unconfirmed", notGranted), now(), inUsedLine, false}, nil
	}
	rejection, isRefused := t.link.decideLocally(t, answer, into).(*RejectedError)
	switch {
	case !isRefused:
		c.isUnguarded = true
		return nil, nil
	case rejection.Code == "unconfirmed":
		return &refusal{rejection, now(), inUsedLine, false}, nil
	default:
		return &refusal{rejection, now(), inNoLine, false}, nil
	}
}

// mayGoUnguarded follows an unanswered attempt. A job that knows nothing about its service outwaits a short silence.
func (c *waitingCall) mayGoUnguarded(t *tally) bool {
	isGone := t.link.isLost.Load() || t.link.isAway.Load() && (!isJob(c.wait) || t.decision.Load() != nil)
	return isGone && t.link.open.Err() == nil && !c.queue.isAheadOf(c)
}

func refusalIn(answer fields) *refusal {
	rejection := answer.rejection(2)
	if rejection.Code == "pool_wait" {
		rejection.Code = "pool_full"
		return &refusal{&rejection, now(), inPoolLine, true}
	}
	return &refusal{&rejection, now(), inWaitingLine, false}
}
