package breakerd

import (
	"fmt"
	"math"
	"time"
)

const reportInterval = 900 * time.Millisecond // Every second heartbeat.

// poolReport is the state of one service's `pool` lines. The pool's mutex guards it.
type poolReport struct {
	rejected, wouldReject int64
	sent                  time.Duration // Zero before the first on a connection.
	owed                  int           // One for the latest calls, and one after that.
	isListed              bool
}

// notePoolUse records that the service has calls, and how many of them the pool has rejected.
func (t *tally) notePoolUse(rejected int64) {
	t.updateReport(func(r *poolReport) { r.owed, r.rejected = 2, r.rejected+rejected })
}

// updateReport adds the report to the next batch, if it is due after the change.
func (t *tally) updateReport(change func(*poolReport)) {
	p, r := t.use.pool, &t.use.report
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if change(r); t.use.held.Load() > 0 {
		r.owed = 2
	}
	isDue := r.rejected+r.wouldReject > 0 || r.owed > 0 && now()-r.sent >= reportInterval
	if isDue && !r.isListed && t.link.isConnected.Load() {
		r.isListed, p.listed = true, append(p.listed, t)
		signal(t.link.due)
	}
}

// drainReports appends the reports that are due to a batch.
func (l *link) drainReports(batch []byte) []byte {
	p := &l.pool
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, t := range p.listed {
		r := &t.use.report
		if r.isListed = false; l.isConnected.Load() {
			known := t.use.service.reserve.Learned()
			batch = fmt.Appendf(batch, "pool\t%s\t%d\t%s\t0\t0\t%d\t%d\t%d\t%d\t%d\t%d", t.name, p.workers, p.source,
				t.use.reportedHeld(), min(r.rejected, math.MaxUint32), min(r.wouldReject, math.MaxUint32),
				known.Samples, known.Latency.Microseconds(), known.ShortagePPM)
			if size := t.use.service.connections.Size; size > 0 {
				batch = fmt.Appendf(batch, "\t0\t%d", size)
			}
			batch = append(batch, '\n')
			*r = poolReport{sent: now(), owed: r.owed - 1}
		}
	}
	p.listed = nil
	return batch
}
