package breakerd

// Follows an HTTP stream from its headers, and decides when and how it counts.

import (
	"sync"
	"time"
)

const streamReviewInterval = 100 * time.Millisecond

// streamWatch follows one stream. Its methods accept a nil receiver, except those that need the mutex.
type streamWatch struct {
	streams     *eventStreams
	countsBreak bool // An early break is a failure.

	mutex sync.Mutex
	call  streamCall
	streamProgress
	lastData             time.Duration
	timer                *time.Timer // Nil if neither the call nor a strike waits for this stream.
	isOverdue            bool
	hasRecordedStrike    bool
	hasEnded, hasStalled bool
}

// watchStream is like established, for a stream whose reads can be seen. It defers the report while the service's streams
// break, or if this one can stall.
func watchStream(p *permitState, balanced *balancedCall) *streamWatch {
	w := &streamWatch{call: beginStreamCall(p, balanced)}
	if w.call.grant == nil || p.isLate {
		w.call.establish()
		w.hasEnded = true
		return w
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.streams, w.began, w.lastData = w.call.grant.ledger.httpStreams(), now(), now()
	w.call.tellGuards(w.streams)
	strikes := w.streams.strikes.count.Load()
	w.countsBreak = strikes >= strikesToDefer
	isRecovering := w.call.grant.isRecovering()
	isSuspect := isRecovering && (w.streams.stalls() || w.streams.isTroubled())
	if w.countsBreak || isSuspect || !isRecovering && w.streams.assess(w.streamProgress, w.began).canStall {
		w.call.postpone(isRecovering, isSuspect)
		w.review(w.began)
	} else {
		w.call.establish()
	}
	if w.call.isDeferred || strikes > 0 {
		w.timer = time.AfterFunc(streamReviewInterval, w.tick)
	}
	return w
}

// turn begins or ends the wait of a read.
func (w *streamWatch) turn(isWaiting bool) {
	w.update(func(at time.Duration) {
		if w.waitingSince = 0; isWaiting {
			w.waitingSince = at
		}
	})
}

func (w *streamWatch) noteData() {
	w.update(func(at time.Duration) {
		if w.streams.learnData(w.streamProgress, at); w.firstData == 0 {
			w.firstData = at
		}
		w.lastData, w.waitingSince = at, 0
	})
}

func (w *streamWatch) tick() {
	w.update(func(at time.Duration) {
		if at-w.began >= earlyWithin {
			w.recordStrike(streamLasted)
		}
		if w.call.isDeferred || !w.hasRecordedStrike {
			w.timer.Reset(streamReviewInterval)
		}
	})
}

// update changes a stream that is still open, and then reviews it.
func (w *streamWatch) update(change func(at time.Duration)) {
	if w == nil {
		return
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if at := now(); !w.hasEnded {
		change(at)
		w.review(at)
	}
}

// end counts only the first time. It returns whether the stream has stalled.
func (w *streamWatch) end(end streamEnd) bool {
	if w == nil {
		return false
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.hasEnded {
		return w.hasStalled
	}
	if w.hasEnded = true; w.timer != nil {
		w.timer.Stop()
	}
	at := now()
	if w.hasStalled = w.streams.isStall(w.streamProgress, end, at); !w.hasStalled {
		w.streams.learnEnd(w.streamProgress, end, at)
	}
	if at-w.began >= earlyWithin {
		end = streamLasted
	} else if end == streamBroken && at-w.lastData > idleAfter {
		end = streamIdle
	}
	w.recordStrike(end)
	w.setRisk(stallRisk{})
	switch {
	case w.hasStalled:
		w.streams.noteTrouble()
		w.call.stall(w.wait(at))
	case !w.call.isDeferred:
	case end == streamBroken && w.countsBreak:
		w.call.end(ended{Result: Failure, Kind: "stream_broken", took: w.call.answer.took})
	default:
		w.succeed(at)
	}
	return w.hasStalled
}

// review reports a deferred stream that has passed, or else counts its wait. It needs the mutex, as do the methods below.
func (w *streamWatch) review(at time.Duration) {
	if !w.call.isDeferred {
		return
	}
	risk, hasLasted := w.streams.assess(w.streamProgress, at), at-w.began >= earlyWithin
	// A stream that nobody reads may have been dropped.
	if hasLasted && w.waitingSince == 0 || !risk.canStall && (hasLasted || !w.countsBreak) {
		w.setRisk(stallRisk{})
		w.succeed(at)
	} else {
		w.setRisk(risk)
	}
}

// succeed leaves the last word to an enclosing guard. That may run for as long as the stream, so a service that is
// recovering, or whose streams break, waits only for a limited time.
func (w *streamWatch) succeed(at time.Duration) {
	c, left := &w.call, earlyWithin-(at-w.began)
	if c.awaitsGuard && w.firstData != 0 {
		w.streams.notePassed()
	}
	if c.end(c.answer); c.awaitsGuard && left > 0 {
		c.settleAfter(left)
	} else if c.isRecovering || w.countsBreak && left <= 0 {
		c.grant.settle(&c.answer)
	}
}

func (w *streamWatch) setRisk(risk stallRisk) {
	setCounted(&w.streams.overdue, &w.isOverdue, risk.isOverdue)
	w.call.setInFlight(risk.isInFlight)
}

func (w *streamWatch) recordStrike(end streamEnd) {
	if !w.hasRecordedStrike {
		w.hasRecordedStrike = true
		w.streams.strikes.recordStream(end, w.began)
	}
}
