package breakerd

import (
	"fmt"
	"math"
	"time"
)

// waitReport is the state of one queue's `waiting` lines.
type waitReport struct {
	wait                  time.Duration
	sent                  time.Duration // Zero before the first on a connection.
	calls                 int           // In the last one.
	rejected              int64
	hasArrivals, isListed bool
}

// eachQueue holds the pool's mutex.
func (t *tally) eachQueue(visit func(*waitQueue)) {
	t.use.pool.mutex.Lock()
	defer t.use.pool.mutex.Unlock()
	for _, q := range []*waitQueue{t.use.shortWaits, t.use.jobs} {
		if q != nil {
			visit(q)
		}
	}
}

// listIfDue adds the report to the next batch. The caller holds the pool's mutex.
func (q *waitQueue) listIfDue() {
	r, l := &q.report, q.tally.link
	isDue := r.rejected > 0 || r.calls != q.calls || (r.hasArrivals || r.calls > 0) && now()-r.sent >= reportInterval
	if isDue && !r.isListed && l.isConnected.Load() {
		r.isListed, q.pool.listedQueues = true, append(q.pool.listedQueues, q)
		signal(l.due)
	}
}

// drainWaitReports appends the reports that are due to a batch.
func (l *link) drainWaitReports(batch []byte) []byte {
	l.pool.mutex.Lock()
	defer l.pool.mutex.Unlock()
	for _, q := range l.pool.listedQueues {
		r := &q.report
		if r.isListed = false; l.isConnected.Load() {
			batch = fmt.Appendf(batch, "waiting\t%s\t%s\t%d\t%d\n", q.tally.name, wireWait(r.wait), q.calls,
				min(r.rejected, math.MaxUint32))
			*r = waitReport{wait: r.wait, sent: now(), calls: q.calls}
		}
	}
	l.pool.listedQueues = nil
	return batch
}

// wireWait rounds up, so that the agent sees the same kind of wait.
func wireWait(wait time.Duration) string {
	return micros(wait + time.Microsecond - 1)
}

func (l *link) warnOfWaiters() {
	p := &l.pool
	held := p.permitWaiters.Load() + p.heldWorkers()
	if p.isStated() && 4*held > 3*p.workers && !p.hasWarned.Swap(true) {
		l.log().Warn(fmt.Sprintf("breakerd: waiting calls hold %d of %d workers; if this process serves requests, shorten the wait",
			min(held, p.workers), p.workers))
	}
}
