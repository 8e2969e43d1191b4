package breakerd

// Finds the services whose streams break early, as "Streams" in agent/docs/lines.md specifies.

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	earlyWithin    = 5 * time.Second
	idleAfter      = 2 * time.Second
	strikesToDefer = 2
	closesToClear  = 2 // An SDK that closes each response after its last event never shows a clean end.
)

type streamEnd int

const (
	streamComplete streamEnd = iota
	streamLasted
	streamClosed // By the caller.
	streamBroken
	streamIdle // Broken after a silence.
)

// strikes counts the early breaks of one service.
type strikes struct {
	mutex  sync.Mutex
	count  atomic.Int64
	closes int
	last   time.Duration
}

func (s *strikes) streamStrikes() *strikes { return s }

func (s *strikes) recordStream(end streamEnd, began time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if end == streamBroken {
		s.closes = 0
	}
	switch {
	case began <= s.last || end == streamIdle:
	case end == streamBroken:
		s.count.Add(1)
		s.last = now()
	case end != streamClosed:
		s.count.Store(0)
	case s.count.Load() >= strikesToDefer:
		if s.closes++; s.closes >= closesToClear {
			s.count.Store(0)
		}
	}
}

// streamWatch follows one stream from its headers. Its methods accept a nil receiver.
type streamWatch struct {
	strikes *strikes
	began   time.Duration
	report  func(streamEnd) // Nil unless the call is deferred.

	mutex    sync.Mutex
	lastData time.Duration
	timer    *time.Timer
	unwatch  func() bool
	hasEnded bool
}

// watchStream is like established, for a stream whose end can be seen. While the service's streams break, that end is
// the outcome.
func (p *permitState) watchStream(ctx context.Context) *streamWatch {
	p.mutex.Lock()
	g := p.grant
	p.mutex.Unlock()
	if g == nil || p.isLate {
		p.established()
		return nil
	}
	w := &streamWatch{strikes: g.ledger.streamStrikes(), began: now(), lastData: now()}
	count := w.strikes.count.Load()
	if count >= strikesToDefer {
		w.report = p.deferStream(g)
	} else {
		p.established()
	}
	if count > 0 {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		w.timer = time.AfterFunc(earlyWithin, func() { w.end(streamLasted) })
		w.unwatch = context.AfterFunc(ctx, func() { w.end(streamClosed) })
	}
	return w
}

// deferStream keeps the call open, but not in flight, and returns the function that ends it.
func (p *permitState) deferStream(g *grant) func(streamEnd) {
	call := p.soFar(Outcome{Result: Success}, 0)
	p.mutex.Lock()
	p.noteResponse()
	p.provisional = nil
	p.mutex.Unlock()
	g.setResting(true)
	if p.holdsSlot() && g.state.CompareAndSwap(grantWaiting, grantReturned) {
		g.ledger.report(g.terms, ended{Outcome: Outcome{Result: Cancelled}})
		g.worker.returnSlot()
	}
	return func(end streamEnd) {
		if end == streamBroken {
			call.Outcome = Outcome{Result: Failure, Kind: "stream_broken"}
		}
		// An enclosing guard may run for as long as the stream.
		if end == streamLasted || g.isRecovering() {
			g.settle(&call)
		}
		p.end(call)
	}
}

func (w *streamWatch) noteData() {
	if w != nil {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		w.lastData = now()
	}
}

// end counts only the first time.
func (w *streamWatch) end(end streamEnd) {
	if w == nil {
		return
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.hasEnded {
		return
	}
	if w.hasEnded = true; w.timer != nil {
		w.timer.Stop()
		w.unwatch()
	}
	if now()-w.began >= earlyWithin {
		end = streamLasted
	} else if end == streamBroken && now()-w.lastData > idleAfter {
		end = streamIdle
	}
	w.strikes.recordStream(end, w.began)
	if w.report != nil {
		w.report(end)
	}
}
