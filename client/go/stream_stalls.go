package breakerd

// Tells a stalled stream from a quiet one, as "Stalled streams" in agent/docs/internals/lines.md specifies.

import (
	"sync"
	"sync/atomic"
	"time"

	callparts "example.com/breakerd/internal/call"
)

const (
	troubleMemory = 10 * time.Minute
	passesToCalm  = 3
	flowingAfter  = time.Second // Data that follows a stream's first by this much shows that the service goes on.
)

// eventStreams is what is known of the HTTP streams of one name.
type eventStreams struct {
	strikes       strikes
	overdue       atomic.Int64 // The name stalls while it has such streams.
	troubledUntil atomic.Int64
	passes        atomic.Int64 // Since the latest trouble.

	mutex  sync.Mutex
	habits callparts.StreamHabits
	// The latest start of a stream that has got its first data, and of one that has finished or flowed.
	latestAnswered, latestFlowing time.Duration
}

// streamProgress is how far one stream has come.
type streamProgress struct {
	began        time.Duration // At its headers.
	firstData    time.Duration // Zero before it.
	waitingSince time.Duration // Zero outside of a read.
}

func (p streamProgress) wait(at time.Duration) time.Duration {
	if p.waitingSince == 0 {
		return 0
	}
	return at - p.waitingSince
}

// stallRisk is what a stream's current wait means.
type stallRisk struct {
	canStall   bool
	isTooLong  bool // It can stall, and has waited beyond the patience or the long silence.
	isOverdue  bool // It makes its name stall.
	isInFlight bool
}

func (s *eventStreams) httpStreams() *eventStreams { return s }

func (s *eventStreams) noteTrouble() {
	s.passes.Store(0)
	s.troubledUntil.Store(int64(now() + troubleMemory))
}

// notePassed counts a stream that has kept its permit, and has succeeded with data. A few end the trouble, because the
// agent takes kept permits for hanging calls.
func (s *eventStreams) notePassed() {
	s.passes.Add(1)
}

func (s *eventStreams) isTroubled() bool {
	return int64(now()) < s.troubledUntil.Load() && s.passes.Load() < passesToCalm
}

func (s *eventStreams) stalls() bool {
	return s.overdue.Load() > 0
}

func (s *eventStreams) assess(p streamProgress, at time.Duration) stallRisk {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	h := s.habits.At(at)
	canStall, limit, latest := h.IsPrompt(), h.Patience(), s.latestAnswered
	if p.firstData != 0 {
		canStall, limit, latest = h.EndsByItself(), h.LongSilence(), s.latestFlowing
	}
	counts := canStall && p.waitingSince != 0 && (latest <= p.began || s.isTroubled())
	risk := stallRisk{canStall: canStall, isTooLong: canStall && p.wait(at) > limit}
	risk.isOverdue = counts && risk.isTooLong
	risk.isInFlight = risk.isOverdue || counts && p.firstData == 0 && s.stalls()
	return risk
}

// learnData takes the progress from before the data.
func (s *eventStreams) learnData(p streamProgress, at time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if p.firstData == 0 {
		s.habits.At(at).FirstData(at, p.wait(at))
		s.latestAnswered = max(s.latestAnswered, p.began)
		return
	}
	if s.habits.At(at).Pause(p.wait(at)); at-p.firstData >= flowingAfter {
		s.latestFlowing = max(s.latestFlowing, p.began)
	}
}

// learnEnd takes any end but a stall.
func (s *eventStreams) learnEnd(p streamProgress, end streamEnd, at time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	h := s.habits.At(at)
	if p.firstData == 0 {
		h.Quiet(p.wait(at))
	}
	switch {
	case end == streamBroken:
	case end != streamComplete && p.waitingSince != 0:
		h.Interrupted()
	case p.firstData != 0:
		h.Pause(p.wait(at))
		h.Finished()
		s.latestFlowing = max(s.latestFlowing, p.began)
	}
}

// isStall returns whether the end of a stream counts as one.
func (s *eventStreams) isStall(p streamProgress, end streamEnd, at time.Duration) bool {
	if p.waitingSince == 0 || end != streamClosed && end != streamTimedOut {
		return false
	}
	risk := s.assess(p, at)
	return risk.isTooLong || risk.canStall && p.firstData == 0 && end == streamTimedOut
}
