package breakerd

// A port of client/src/reserve.rs, which specifies the rule and explains the fields and constants.

import (
	"cmp"
	"math"
	"time"
)

const (
	usually                     = 1.0 / 3.0
	patienceMin, patienceFactor = 750 * time.Millisecond, 4
	slowMin, slowFactor         = 100 * time.Millisecond, 3
	sampleEvery                 = 100 * time.Millisecond
	samplesMax, firstSamples    = 3_000, 20
	learningPause               = 10 * time.Second
	agentWait                   = 250 * time.Millisecond
	silenceMax                  = 10 * time.Second
	promptFor                   = time.Minute
)

// admission is one of the two constants, or else the time until which a call waits.
type admission time.Duration

const allowCall, rejectCall admission = -1, -2

// reserve is what one pool knows about one service. Its owner provides the lock and the time, which is never zero.
type reserve struct {
	// firstUntil is when the latest of the first samples ended. Calls that began earlier count too.
	firstUntil time.Duration
	// fanOutUntil is until when a slow fan-out in scopes may exceed the share.
	fanOutUntil time.Duration

	samples                int64
	usual                  time.Duration
	usualShortage          float64
	nextSampleAt, agentDue time.Duration
	hasAgentReplied        bool
	hasHung                bool
	queue                  queueGrowth
	promptAt               [2]time.Duration
	shortage               *shortage
}

// endpoint is what one pool knows about one name.
type endpoint struct {
	recent, promptAt, suspectUntil        time.Duration
	answeredAt, answeringUntil, answerDue time.Duration
	isExtended, isRejected                bool
	shortage                              *shortage
	crowd, scopedCrowd                    crowd
}

// crowd is what is known of more requests than workers.
type crowd struct {
	exists, isOvertaken, isFanOut bool
}

func (e *endpoint) asSuspect(now time.Duration, u usage) usage {
	if now < e.suspectUntil {
		u.own = max(u.own, 1)
	}
	return u
}

// awaitsAnswer returns whether a call waits until answerDue, which it may while the waiting requests fit the share.
func (e *endpoint) awaitsAnswer(now time.Duration, requests usage) bool {
	if e.isRejected || !requests.withMore(requests.ownWaiting).hasRoom() {
		return false
	}
	if e.answerDue == 0 {
		e.answerDue = now + silenceMax
	}
	return now < e.answerDue
}

func (e *endpoint) hasCrowd() bool {
	return e.crowd.exists || e.scopedCrowd.exists
}

func (e *endpoint) reviewCrowds(u usage) {
	if u.alone().hasRoom() && u.ownWaiting == 0 && e.shortage == nil {
		e.crowd, e.scopedCrowd = crowd{}, crowd{}
	}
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
	if r.hasAgentReplied || r.samples > 0 || u.hasRoom() || u.hasCall {
		return false
	}
	r.agentDue = cmp.Or(r.agentDue, now+agentWait)
	return now < r.agentDue
}

func (r *reserve) admit(e *endpoint, now time.Duration, u usage) admission {
	// Its request holds a worker already.
	if u.hasCall {
		return allowCall
	}
	r.followQueue(e, now, u)
	u = u.withoutBackground()
	// A reserve would only slow down a batch job or a crowd.
	if r.passesInCrowd(e, now, u) || r.mayFill() {
		return allowCall
	}
	// Parallel calls that are slow but answered do not hang, so the wait begins again.
	if r.passesAsSlowFanOut(e, now, u) {
		r.shortage, e.shortage = nil, nil
		return allowCall
	}
	// Within its share, it leaves workers to the others.
	requests := u
	u = r.count(e, now, u)
	strict, mayExtend := r.share(e, now, u)
	if strict.hasRoom() || mayExtend && strict.hasExtendedRoom() {
		return allowCall
	}
	// If only parallel calls are in its way, their first answer shows that they are not locked.
	if u.own > requests.own && e.awaitsAnswer(now, requests) {
		return admission(e.answerDue)
	}
	// A pause costs no call.
	own, shared := r.beginShortage(e, now, u)
	if deadline := min(own.since, shared.since) + r.patience(); now < deadline {
		if now < r.queue.settlesAt {
			return admission(min(deadline, r.queue.settlesAt))
		}
		return admission(deadline)
	}
	// A probe notices a recovery while the earlier calls are stuck.
	e.isExtended = false
	if strict.hasExtendedRoom() && now >= max(own.probeDue(r.patience()), shared.probeDue(r.patience())) {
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
	e.reviewCrowds(u)
	isShort := r.shortage != nil || !r.asConnections(e, now, u).hasRoom()
	fillsPool := !e.hasCrowd() && r.queue.peak == 0 && isShort && (!u.mayHoldConnections() || !u.hasRoom())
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
	isNeeded := isShort || e.shortage != nil
	if isAnswer {
		if e.answeringUntil = 0; isNeeded || e.answerDue != 0 || u.isWide() {
			e.answeringUntil = now + max(took, slow)
		}
		e.answeredAt, e.answerDue = now, 0
	}
	// A crowd of slow calls has been served, so the next one may wait again.
	if isAnswer && e.hasCrowd() && !e.isRejected && u.own+u.ownWaiting == 0 {
		r.shortage, e.shortage, e.crowd, e.scopedCrowd = nil, nil, crowd{}, crowd{}
	}
	if !isSlow && took <= slow {
		e.isExtended = isNeeded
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

// mayFill returns whether the service usually fills the pool or has not answered yet, unless a call has just failed slowly.
func (r *reserve) mayFill() bool {
	return !r.hasHung && (r.samples == 0 || r.usualShortage > usually)
}

func (r *reserve) followQueue(e *endpoint, now time.Duration, u usage) {
	e.reviewCrowds(u)
	if r.queue.since == 0 || u.own < u.workers && u.ownWaiting == 0 && r.shortage == nil && e.shortage == nil {
		r.queue = queueGrowth{since: now}
	}
	r.queue.follow(now, u)
}

// passesInCrowd allows for a size that is that of a connection pool. So a name that does not answer leaves room to a
// healthy sibling, unless its calls are a fan-out, which ends by itself.
func (r *reserve) passesInCrowd(e *endpoint, now time.Duration, u usage) bool {
	c := &e.crowd
	if u.isScoped {
		c = &e.scopedCrowd
	}
	// After its wait, only shadow mode lets calls add up.
	begins := u.isCrowded() && (e.shortage == nil || now < e.shortage.since+r.patience())
	if e.isRejected || !c.exists && !begins {
		return false
	}
	since := now
	for _, s := range [...]*shortage{r.shortage, e.shortage} {
		if s != nil {
			since = min(since, s.since)
		}
	}
	c.exists = true
	c.isOvertaken = c.isOvertaken || r.siblingPromptAt(e) > since+r.slow()
	c.isFanOut = c.isFanOut || !u.isScoped && r.queue.hasSettled(now, u, r.patience())

	// The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
	isAnswering := r.keepsUp(e, now) && e.answeredAt > r.queue.since+r.slow()
	areSiblingsStuck := now >= since+r.patience() && u.own > u.endpoint
	hasHealthySibling := c.isOvertaken || r.hasSibling(e, now) && !areSiblingsStuck
	return isAnswering || !r.hasHung && (c.isFanOut || !hasHealthySibling)
}

// passesAsSlowFanOut does not count quick answers, because they also come while some of the calls hang.
func (r *reserve) passesAsSlowFanOut(e *endpoint, now time.Duration, u usage) bool {
	if r.hasHung || e.isRejected {
		return false
	}
	isSlow := e.answeringUntil > e.answeredAt+r.slow()
	if u.isWide() && isSlow && r.keepsUp(e, now) {
		r.fanOutUntil = e.answeringUntil
		return true
	}
	// Its siblings must not be left without room.
	return u.endpoint == 0 && now < r.fanOutUntil
}

// keepsUp returns whether the name's latest answer is fresh, and took at most two waits.
func (r *reserve) keepsUp(e *endpoint, now time.Duration) bool {
	return now < e.answeringUntil && e.answeringUntil <= e.answeredAt+r.patience()*2
}

// count returns the use that counts against a name.
func (r *reserve) count(e *endpoint, now time.Duration, u usage) usage {
	if now >= e.answeringUntil {
		u = r.asConnections(e, now, u)
	}
	// If all services together exceed the workers, each gets its share as if it were alone.
	if u.total+u.waiting >= u.workers {
		return u.alone()
	}
	return u
}

// asConnections serves programs that have stated their connections as the size. A locked table must leave some to its siblings.
func (r *reserve) asConnections(e *endpoint, now time.Duration, u usage) usage {
	if u.mayHoldConnections() && r.hasSibling(e, now) {
		return u.withParallelCalls()
	}
	return u
}

// share returns the use that must fit the share, and whether the larger share will do. A name that has just been slow
// does not get the pool's last worker, and a busy one leaves the last of the share to a sibling.
func (r *reserve) share(e *endpoint, now time.Duration, u usage) (strict usage, mayExtend bool) {
	isBusy := u.endpoint > 0 || u.own > 0 && now < e.suspectUntil
	isPrompt := e.isExtended && now < e.promptAt+r.slow()
	if strict = e.asSuspect(now, u); isBusy && !isPrompt && r.hasSibling(e, now) {
		strict = strict.withMore(1)
	}
	return strict, e.isExtended || !isBusy
}

// beginShortage returns the name's shortage, and that of its service if no sibling has room either.
func (r *reserve) beginShortage(e *endpoint, now time.Duration, u usage) (own, shared *shortage) {
	if e.shortage == nil {
		e.shortage = &shortage{now, now}
	}
	if e.asSuspect(now, u).hasRoom() {
		return e.shortage, e.shortage
	}
	if r.shortage == nil {
		r.shortage = &shortage{now, now}
	}
	return e.shortage, r.shortage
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
