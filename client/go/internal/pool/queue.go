package pool

// A port of client/src/reserve/queue.rs, which explains the fields and constants.

import "time"

const (
	burstMin               = 20 * time.Millisecond
	quietGaps, gapsPerCall = 20, 3
)

// queueGrowth estimates whether the waiting calls without a scope are a fan-out, whose number settles.
type queueGrowth struct {
	since, settlesAt, gapMin time.Duration
	peak                     int64
}

func (q *queueGrowth) follow(now time.Duration, u Usage) {
	waiting := u.unscopedWaiting()
	width := u.Own + waiting
	if waiting <= 0 || width < u.Workers || width <= q.peak {
		return
	}
	gap := (now - q.since + burstMin) / time.Duration(waiting)
	settlesAt := now + gap*quietGaps
	if q.peak > 0 {
		gap = min(gap, q.gapMin)
		settlesAt = min(settlesAt, q.settlesAt+gap*gapsPerCall*time.Duration(width-q.peak))
	}
	q.peak, q.settlesAt, q.gapMin = width, settlesAt, gap
}

// hasSettled needs waiting calls, because a queue also stops growing once its calls are allowed or rejected.
func (q *queueGrowth) hasSettled(now time.Duration, u Usage, patience time.Duration) bool {
	return q.peak > 0 && u.unscopedWaiting() > 0 && q.settlesAt <= min(now, q.since+patience)
}
