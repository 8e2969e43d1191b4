package breakerd

// A port of client/src/reserve.rs, which specifies the rule and explains the fields and constants.

import (
	"cmp"
	"math"
	"time"
)

const (
	reserveShare, extendedShare = 3, 7
	usually                     = 1.0 / 3.0
	patienceMin, patienceFactor = 750 * time.Millisecond, 4
	slowMin, slowFactor         = 100 * time.Millisecond, 3
	sampleEvery                 = 100 * time.Millisecond
	samplesMax, firstSamples    = 3_000, 20
	learningPause               = 10 * time.Second
	agentWait                   = 250 * time.Millisecond
	promptFor                   = time.Minute
	burstMin                    = 20 * time.Millisecond
	quietGaps, gapsPerCall      = 20, 3
)

// usage is the use of a pool, without the call that asks or has just ended.
type usage struct {
	workers, total, own, endpoint int64
	waiting, ownWaiting           int64
	scoped, parallel              int64
}

func (u usage) spare() int64 {
	return max(u.workers-u.total-1, 0)
}

func (u usage) hasRoom() bool {
	return u.workers <= 1 || u.own <= reserveShare*u.spare()
}

func (u usage) hasExtendedRoom() bool {
	return u.spare() >= 2 && u.own <= extendedShare*u.spare()
}

func (u usage) unscoped() int64 {
	return max(u.ownWaiting-u.scoped, 0)
}

func (u usage) width() int64 {
	return u.own + u.unscoped() + max(u.parallel-1, 0)
}

func (u usage) alone() usage {
	u.total = u.own
	return u
}

// admission is one of the two constants, or else the time until which a call waits.
type admission time.Duration

const allowCall, rejectCall admission = -1, -2

// reserve is what one pool knows about one service. Its owner provides the lock and the time, which is never zero.
type reserve struct {
	// firstUntil is when the latest of the first samples ended. Calls that began earlier count too.
	firstUntil time.Duration

	samples                int64
	usual                  time.Duration
	usualShortage          float64
	nextSampleAt, agentDue time.Duration
	hasAgentReplied        bool
	hasHung, isFanOut      bool
	queue                  queueGrowth
	promptAt               [2]time.Duration
	shortage               *shortage
}

// endpoint is what one pool knows about one name.
type endpoint struct {
	recent, promptAt, suspectUntil time.Duration
	isExtended, isRejected         bool
	shortage                       *shortage
}

type queueGrowth struct {
	since, settlesAt, gapMin time.Duration
	peak, early              int64
	hasExceeded              bool
}

type shortage struct {
	since, lastSent time.Duration
}

func (s *shortage) probeDue(patience time.Duration) time.Duration {
	return s.lastSent + max(s.lastSent-s.since, patience*2)
}

// learned is what the agent keeps for later processes.
type learned struct {
	samples     int64
	latency     time.Duration
	shortagePPM int64
}

func (r *reserve) learned() learned {
	return learned{r.samples, r.usual, int64(math.Round(r.usualShortage * allCalls))}
}

func (r *reserve) adopt(known learned) {
	if !r.hasAgentReplied && known.samples > r.samples {
		r.samples, r.usual, r.usualShortage = min(known.samples, samplesMax), known.latency, float64(known.shortagePPM)/allCalls
		r.firstUntil = 0
	}
	r.hasAgentReplied = true
}

// awaitsAgent returns whether a call waits for the agent's first reply, at most until agentDue.
func (r *reserve) awaitsAgent(now time.Duration, u usage) bool {
	if r.hasAgentReplied || r.samples > 0 || u.hasRoom() {
		return false
	}
	r.agentDue = cmp.Or(r.agentDue, now+agentWait)
	return now < r.agentDue
}

func (r *reserve) admit(e *endpoint, now time.Duration, u usage) admission {
	patience := r.patience()
	isOverdue := r.shortage != nil && now >= r.shortage.since+patience
	r.trackQueue(e, now, u)
	isWide := u.width() >= u.workers
	r.isFanOut = isWide && !isOverdue && r.isBurst(e, now, u) || r.isFanOut && !u.alone().hasRoom()
	exceedsPool := (r.queue.peak > 0 || u.scoped > 0) && u.own+u.ownWaiting >= u.workers
	if exceedsPool && r.isAnswering(e, now) && e.promptAt > r.queue.since+r.slow() {
		return allowCall
	}
	if u.total+u.waiting >= u.workers {
		u = u.alone()
	}
	isSuspect := now < e.suspectUntil
	isBusy := u.endpoint > 0 || u.own > 0 && isSuspect
	if isSuspect {
		u.own = max(u.own, 1)
	}
	strict := u
	if isBusy && r.leavesOne(e, now) {
		strict.total, strict.own = u.total+1, u.own+1
	}
	if strict.hasRoom() || r.mayFill(e) || (e.isExtended || !isBusy) && strict.hasExtendedRoom() {
		return allowCall
	}
	if e.shortage == nil {
		e.shortage = &shortage{now, now}
	}
	shared := e.shortage
	if !u.hasRoom() {
		if r.shortage == nil {
			r.shortage = &shortage{now, now}
		}
		shared = r.shortage
	}
	since := min(e.shortage.since, shared.since)
	if deadline := since + patience; now < deadline {
		if u.own+u.ownWaiting >= u.workers {
			r.queue.hasExceeded = true
			if now < r.queue.since+slowMin {
				r.queue.early = u.ownWaiting
			}
		}
		if now < r.queue.settlesAt {
			deadline = min(deadline, r.queue.settlesAt)
		}
		return admission(deadline)
	}
	fansOut := r.queue.hasExceeded && (r.queue.early*2 > u.ownWaiting || !r.protectsSibling(e, now, u, since))
	r.isFanOut, r.queue.hasExceeded, r.queue.early = r.isFanOut || fansOut, false, 0
	if r.mayFill(e) {
		return allowCall
	}
	e.isExtended = false
	if strict.hasExtendedRoom() && now >= max(e.shortage.probeDue(patience), shared.probeDue(patience)) {
		return allowCall
	}
	r.nextSampleAt, e.isRejected = now+learningPause, true
	return rejectCall
}

// recordSent records that the breaker has allowed the call too.
func (r *reserve) recordSent(e *endpoint, now time.Duration) {
	if r.shortage != nil {
		r.shortage.lastSent = now
	}
	if e.shortage != nil {
		e.shortage.lastSent = now
	}
}

func (r *reserve) recordEnd(e *endpoint, now time.Duration, u usage, isAnswer bool, took time.Duration) {
	r.isFanOut = r.isFanOut && !u.alone().hasRoom()
	isShort := r.shortage != nil || !u.hasRoom()
	fillsPool := isShort && !r.isFanOut && r.queue.peak == 0
	isFirst := isAnswer && r.samples < firstSamples && r.nextSampleAt <= now+sampleEvery
	if isFirst {
		r.firstUntil = now
	}
	if isFirst || isAnswer && max(now-took, 0) < r.firstUntil {
		r.learn(now, took, fillsPool)
	}
	slow := r.slow()
	e.recent = (e.recent*7 + min(took, slow*4)) / 8
	r.hasHung = !isAnswer && took > slow
	isSlow := r.hasHung || e.recent > slow
	if isAnswer && now >= r.nextSampleAt && (!isSlow || !isShort) {
		r.learn(now, min(took, slow), fillsPool)
	}
	if e.suspectUntil = 0; isSlow {
		e.suspectUntil = now + took
	}
	if !isSlow && took <= slow {
		e.isExtended = isShort || e.shortage != nil
		r.shortage, e.shortage, e.isRejected = nil, nil, false
		r.promptAt, e.promptAt = [2]time.Duration{now, r.siblingPromptAt(e)}, now
	} else if isSlow && (r.promptAt[0] == e.promptAt || r.promptAt[1] == e.promptAt) {
		r.promptAt = [2]time.Duration{r.siblingPromptAt(e), 0}
	}
}

func (r *reserve) slow() time.Duration {
	return max(r.usual*slowFactor, slowMin)
}

func (r *reserve) patience() time.Duration {
	return max(r.usual*patienceFactor, patienceMin)
}

func (r *reserve) trackQueue(e *endpoint, now time.Duration, u usage) {
	q, width := &r.queue, u.width()
	if q.since == 0 || u.own < u.workers && u.ownWaiting == 0 && r.shortage == nil && e.shortage == nil {
		*q = queueGrowth{since: now}
	}
	if u.unscoped() > 0 && width >= u.workers && width > q.peak {
		gap := (now - q.since + burstMin) / time.Duration(u.unscoped())
		settlesAt := now + gap*quietGaps
		if q.peak > 0 {
			gap = min(gap, q.gapMin)
			settlesAt = min(settlesAt, q.settlesAt+gap*gapsPerCall*time.Duration(width-q.peak))
		}
		q.peak, q.settlesAt, q.gapMin = width, settlesAt, gap
	}
}

func (r *reserve) isBurst(e *endpoint, now time.Duration, u usage) bool {
	isOnlyName := u.own == u.endpoint && !r.hasSibling(e, now)
	hasSettled := (r.queue.peak > 0 || u.scoped == 0) && r.queue.settlesAt <= min(now, r.queue.since+r.patience())
	isParallel := u.parallel > 0 && u.width()-u.unscoped() >= u.workers
	return isOnlyName && now < r.queue.since+r.slow() || hasSettled || isParallel
}

func (r *reserve) mayFill(e *endpoint) bool {
	return !r.hasHung && (r.samples == 0 || r.usualShortage > usually || r.isFanOut && !e.isRejected)
}

func (r *reserve) protectsSibling(e *endpoint, now time.Duration, u usage, since time.Duration) bool {
	return r.hasSibling(e, now) && (r.siblingPromptAt(e) > since+r.slow() || u.own == u.endpoint)
}

func (r *reserve) leavesOne(e *endpoint, now time.Duration) bool {
	return !r.isAnswering(e, now) && r.hasSibling(e, now)
}

func (r *reserve) isAnswering(e *endpoint, now time.Duration) bool {
	return e.isExtended && now < e.promptAt+r.slow()
}

func (r *reserve) hasSibling(e *endpoint, now time.Duration) bool {
	sibling := r.siblingPromptAt(e)
	return sibling != 0 && now < sibling+promptFor
}

func (r *reserve) siblingPromptAt(e *endpoint) time.Duration {
	if r.promptAt[0] == e.promptAt {
		return r.promptAt[1]
	}
	return r.promptAt[0]
}

func (r *reserve) learn(now, took time.Duration, isShort bool) {
	short := 0.0
	if isShort {
		short = 1
	}
	r.samples = min(r.samples+1, samplesMax)
	r.usual = (r.usual*time.Duration(r.samples-1) + took) / time.Duration(r.samples)
	r.usualShortage += (short - r.usualShortage) / float64(r.samples)
	r.nextSampleAt = now + sampleEvery
}
