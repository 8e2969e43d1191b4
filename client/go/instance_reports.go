package breakerd

import (
	"fmt"
	"time"
)

const instanceBytesMax = 1 << 20 // Of one service's unsent lines.

// instanceReports is the part of a table that tells the agent how each instance has answered.
type instanceReports struct {
	lines              []byte
	succeeded          []*instance // Those with unsent successes.
	isListed, isUrgent bool

	oldest, newest *choice // The calls in flight that are not overdue yet, in the order of their start.
	timer          *time.Timer
	isTimerSet     bool
}

// update holds the mutex during a change, and then has its reports sent.
func (t *instanceTable) update(change func()) {
	t.mutex.Lock()
	change()
	isUrgent, isNew := t.isUrgent, !t.isListed && len(t.lines)+len(t.succeeded) > 0
	t.isUrgent, t.isListed = false, t.isListed || isNew
	t.mutex.Unlock()
	if isNew || isUrgent {
		t.source.sendReports(isUrgent)
	}
}

// drain appends the unsent lines to a batch.
func (t *instanceTable) drain(batch []byte) []byte {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	for _, i := range t.succeeded {
		t.endRun(i)
	}
	batch = append(batch, t.lines...)
	t.lines, t.succeeded, t.isListed = nil, nil, false
	return batch
}

// follow replaces the weights, which may change when calls are overdue.
func (t *instanceTable) follow(w *weights) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.weights.Store(w)
	t.setTimer()
}

// report needs the mutex, as do the methods below.
func (t *instanceTable) report(i *instance, call ended, wasOverdue bool) {
	w := t.currentWeights()
	switch isOnTime := !wasOverdue && (w.slowAfter == 0 || call.took <= w.slowAfter); {
	case w.isLocal || len(t.lines) >= instanceBytesMax:
	case call.Result == Success && isOnTime && i.isKept:
		if i.successes, i.longest = i.successes+1, max(i.longest, call.took); i.successes == 1 {
			t.succeeded = append(t.succeeded, i)
		}
	default:
		t.endRun(i)
		t.addChosen(i, 1, wasOverdue, call)
		t.isUrgent = t.isUrgent || call.isFailure()
	}
}

func (t *instanceTable) endRun(i *instance) {
	if i.successes > 0 {
		t.addChosen(i, i.successes, false, ended{Result: Success, took: i.longest})
		i.successes, i.longest = 0, 0
	}
}

func (t *instanceTable) addChosen(i *instance, calls int, wasOverdue bool, call ended) {
	overdue := 0
	if wasOverdue {
		overdue = 1
	}
	t.lines = fmt.Appendf(t.lines, "chosen\t%s\t%s\t%d\t%d\t%s\n", t.service, i.name, calls, overdue, callFields(call))
}

func (t *instanceTable) watch(c *choice) {
	if c.earlier, t.newest = t.newest, c; c.earlier == nil {
		t.oldest = c
	} else {
		c.earlier.later = c
	}
	if !t.isTimerSet {
		t.setTimer()
	}
}

func (t *instanceTable) unwatch(c *choice) {
	if c.isOverdue {
		return
	}
	if c.earlier == nil {
		t.oldest = c.later
	} else {
		c.earlier.later = c.later
	}
	if c.later == nil {
		t.newest = c.earlier
	} else {
		c.later.earlier = c.earlier
	}
	c.earlier, c.later = nil, nil
}

func (t *instanceTable) setTimer() {
	slowAfter := t.currentWeights().slowAfter
	if t.isTimerSet = t.oldest != nil && slowAfter > 0; !t.isTimerSet {
		return
	}
	if wait := max(slowAfter-(now()-t.oldest.began), time.Millisecond); t.timer == nil {
		t.timer = time.AfterFunc(wait, func() { t.update(t.reportOverdue) })
	} else {
		t.timer.Reset(wait)
	}
}

func (t *instanceTable) reportOverdue() {
	slowAfter, at := t.currentWeights().slowAfter, now()
	for c := t.oldest; c != nil && slowAfter > 0 && at-c.began >= slowAfter; c = t.oldest {
		t.unwatch(c)
		t.markOverdue(c)
	}
	t.setTimer()
}

// markOverdue needs a call that is no longer watched.
func (t *instanceTable) markOverdue(c *choice) {
	if !c.isOverdue && !t.currentWeights().isLocal && len(t.lines) < instanceBytesMax {
		t.endRun(c.instance)
		t.lines, t.isUrgent = fmt.Appendf(t.lines, "overdue\t%s\t%s\t1\n", t.service, c.instance.name), true
	}
	c.isOverdue = true
}
