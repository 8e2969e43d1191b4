package breakerd

// Finds the services whose streams break early, as "Streams" in agent/docs/internals/lines.md specifies.

import (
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
	streamClosed   // By the caller.
	streamTimedOut // By the caller's deadline.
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
	case end == streamComplete || end == streamLasted:
		s.count.Store(0)
	case s.count.Load() >= strikesToDefer:
		if s.closes++; s.closes >= closesToClear {
			s.count.Store(0)
		}
	}
}
