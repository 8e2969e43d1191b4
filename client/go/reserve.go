package breakerd

// The reserve of a worker pool. It follows client/src/reserve.rs, which explains the fields and constants.

import "time"

const (
	reserveShare, extendedShare = 3, 7
	usually                     = 1.0 / 3.0
	patienceMin, patienceFactor = 750 * time.Millisecond, 4
	slowMin, slowFactor         = 100 * time.Millisecond, 3
	sampleEvery                 = 100 * time.Millisecond
	samplesMax, firstSamples    = 3_000, 20
	learningPause               = 10 * time.Second
)

// usage is the use of a pool, without the call that asks or has just ended.
type usage struct {
	workers, total, own int64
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

// admission is one of the two constants, or else the time until which a call waits.
type admission time.Duration

const allowCall, rejectCall admission = -1, -2

// reserve is what one pool knows about one service. Its owner provides the lock and the time.
type reserve struct {
	samples                    int64
	usual, recent              time.Duration
	usualShortage              float64
	nextSampleAt, suspectUntil time.Duration
	hasHung, isExtended        bool
	shortage                   *shortage
}

type shortage struct {
	since, lastSent time.Duration
}

func (r *reserve) admit(now time.Duration, u usage) admission {
	if now < r.suspectUntil {
		u.own = max(u.own, 1)
	}
	mayFill := !r.hasHung && (r.samples == 0 || r.usualShortage > usually)
	if u.hasRoom() || mayFill || r.isExtended && u.hasExtendedRoom() {
		return allowCall
	}
	if r.shortage == nil {
		r.shortage = &shortage{now, now}
	}
	patience, since, lastSent := max(r.usual*patienceFactor, patienceMin), r.shortage.since, r.shortage.lastSent
	if now < since+patience {
		return admission(since + patience)
	}
	r.isExtended = false
	if u.hasExtendedRoom() && now >= lastSent+max(lastSent-since, patience*2) {
		return allowCall
	}
	r.nextSampleAt = now + learningPause
	return rejectCall
}

// recordSent records that the breaker has allowed the call too.
func (r *reserve) recordSent(now time.Duration) {
	if r.shortage != nil {
		r.shortage.lastSent = now
	}
}

// recordEnd returns whether the service responds in time.
func (r *reserve) recordEnd(now time.Duration, u usage, isAnswer bool, took time.Duration) bool {
	isShort := r.shortage != nil || !u.hasRoom()
	if isAnswer && r.samples < firstSamples && r.nextSampleAt <= now+sampleEvery {
		r.learn(now, took, isShort)
	}
	slow := max(r.usual*slowFactor, slowMin)
	r.recent = (r.recent*7 + min(took, slow*4)) / 8
	r.hasHung = !isAnswer && took > slow
	isInTime := !r.hasHung && r.recent <= slow
	if isAnswer && now >= r.nextSampleAt && (isInTime || !isShort) {
		r.learn(now, min(took, slow), isShort)
	}
	if r.suspectUntil = now + took; isInTime {
		r.suspectUntil, r.shortage, r.isExtended = 0, nil, isShort
	}
	return isInTime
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
