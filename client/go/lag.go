package breakerd

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

const (
	delayMin = 20 * time.Millisecond // A shorter delay is ordinary scheduling.
	lagProbe = 10 * time.Millisecond
	lagCalm  = time.Second // The measuring ends after this long without a delay.
)

// lateness sleeps, and returns how late it has got its turn. A timer's goroutine overtakes the others unless it yields.
func lateness(ctx context.Context, duration time.Duration) time.Duration {
	due := now() + duration
	sleep(ctx, duration)
	runtime.Gosched()
	return now() - due
}

// noteDelay starts to measure this process's lag if a timer was late, so that the agent does not blame a service for it.
func (l *link) noteDelay(ctx context.Context, delay time.Duration) {
	if delay >= delayMin && l.isMeasuringLag.CompareAndSwap(false, true) {
		go l.measureLag(ctx, delay)
	}
}

func (l *link) measureLag(ctx context.Context, delay time.Duration) {
	defer l.isMeasuringLag.Store(false)
	for lateAt := now(); now()-lateAt < lagCalm+delay && ctx.Err() == nil; delay = lateness(ctx, lagProbe) {
		if delay >= delayMin {
			lateAt = now()
			l.reportLag(delay)
		}
	}
}

func (l *link) reportLag(delay time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isConnected.Load() {
		l.unsent = fmt.Appendf(l.unsent, "lag\t%d\n", delay.Microseconds())
		signal(l.urgent)
	}
}
