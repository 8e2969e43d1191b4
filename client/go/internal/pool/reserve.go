package pool

// A port of client/src/reserve.rs, which specifies the rule and explains the fields and constants.

import (
	"cmp"
	"math"
	"time"
)

const (
	usually                  = 1.0 / 3.0
	PatienceMin              = 3 * time.Second
	answerWeight             = 2
	lateMin, lateFactor      = 750 * time.Millisecond, 4
	slowMin, slowFactor      = 100 * time.Millisecond, 3
	sampleEvery              = 100 * time.Millisecond
	SamplesMax, firstSamples = 3_000, 20
	hangLingers              = 10 * time.Second
	agentWait                = 250 * time.Millisecond
	silenceMax               = 10 * time.Second
	promptFor                = time.Minute
	millionths               = 1_000_000
)

// Admission is one of the two constants, or else the time until which a call waits.
type Admission time.Duration

const AllowCall, RejectCall Admission = -1, -2

// Role is what is known of the program that makes a call.
type Role int

const (
	UnknownRole Role = iota
	ServerRole
	JobRole
)

// Reserve is what one pool knows about one service. Its owner provides the lock and the time, which is never zero.
type Reserve struct {
	// firstUntil is when the latest of the first samples ended. Calls that began earlier count too.
	firstUntil time.Duration
	// fanOutUntil is until when a slow fan-out in scopes may exceed the share.
	fanOutUntil time.Duration

	Samples                int64
	Usual                  time.Duration
	usualShortage          float64
	nextSampleAt, AgentDue time.Duration
	hasAgentReplied        bool
	firstCallAt            time.Duration
	hasFilledAtOnce        bool
	hangUntil, rejectedAt  time.Duration
	hasHung                bool
	queue                  queueGrowth
	promptAt               [2]time.Duration
	Shortage               *shortage
}

// Endpoint is what one pool knows about one name.
type Endpoint struct {
	recent, promptAt, suspectUntil        time.Duration
	answeredAt, answeringUntil, answerDue time.Duration
	isExtended, isRejected                bool
	Shortage                              *shortage
	crowd, scopedCrowd                    crowd
}

// crowd is what is known of more requests than workers.
type crowd struct {
	exists, isOvertaken, isFanOut bool
}

func (e *Endpoint) asSuspect(now time.Duration, u Usage) Usage {
	if now < e.suspectUntil {
		u.Own = max(u.Own, 1)
	}
	return u
}

// awaitsAnswer returns whether a call waits until answerDue, which it may while the waiting requests fit the share.
func (e *Endpoint) awaitsAnswer(now time.Duration, requests Usage) bool {
	if e.isRejected || !requests.withMore(requests.OwnWaiting).hasRoom() {
		return false
	}
	if e.answerDue == 0 {
		e.answerDue = now + silenceMax
	}
	return now < e.answerDue
}

func (e *Endpoint) hasCrowd() bool {
	return e.crowd.exists || e.scopedCrowd.exists
}

func (e *Endpoint) reviewCrowds(u Usage) {
	if u.alone().hasRoom() && u.OwnWaiting == 0 && e.Shortage == nil {
		e.crowd, e.scopedCrowd = crowd{}, crowd{}
	}
}

type shortage struct {
	since, lastSent, endsAt time.Duration
}

// lasts also accepts nil.
func (s *shortage) lasts(now time.Duration) bool {
	return s != nil && (s.endsAt == 0 || now < s.endsAt)
}

func (s *shortage) probeDue(late time.Duration) time.Duration {
	return s.lastSent + max(s.lastSent-s.since, late*2)
}

// Learned is what the agent keeps for later processes.
type Learned struct {
	Samples     int64
	Latency     time.Duration
	ShortagePPM int64
}

func (r *Reserve) Learned() Learned {
	return Learned{r.Samples, r.Usual, int64(math.Round(r.usualShortage * millionths))}
}

func (r *Reserve) Adopt(known Learned) {
	if !r.hasAgentReplied && known.Samples > r.Samples {
		r.Samples, r.Usual, r.usualShortage = min(known.Samples, SamplesMax), known.Latency, float64(known.ShortagePPM)/millionths
		r.firstUntil = 0
	}
	r.hasAgentReplied = true
}

// AwaitsAgent returns whether a call waits for the agent's first reply, at most until agentDue.
func (r *Reserve) AwaitsAgent(now time.Duration, u Usage) bool {
	r.followStart(now, u)
	if r.hasAgentReplied || r.Samples > 0 || u.hasRoom() || u.HasCall {
		return false
	}
	r.AgentDue = cmp.Or(r.AgentDue, now+agentWait)
	return now < r.AgentDue
}

func (r *Reserve) Admit(e *Endpoint, now time.Duration, u Usage, role Role) Admission {
	r.followStart(now, u)
	// Its request holds a worker already.
	if u.HasCall {
		return AllowCall
	}
	r.followQueue(e, now, u)
	u = u.withoutBackground()
	// A reserve would only slow down a batch job or a crowd.
	if role == UnknownRole && u.IsScoped {
		role = ServerRole
	}
	if r.passesInCrowd(e, now, u) || r.mayFill(now, role) {
		return AllowCall
	}
	// Parallel calls that are slow but answered do not hang, so the wait begins again.
	if r.passesAsSlowFanOut(e, now, u) {
		r.Shortage, e.Shortage = nil, nil
		return AllowCall
	}
	// Within its share, it leaves workers to the others.
	requests := u
	u = r.count(e, now, u)
	strict, mayExtend := r.share(e, now, u)
	if strict.hasRoom() || mayExtend && strict.hasExtendedRoom() {
		return AllowCall
	}
	// If only parallel calls are in its way, their first answer shows that they are not locked.
	if u.Own > requests.Own && e.awaitsAnswer(now, requests) {
		return Admission(e.answerDue)
	}
	// A pause costs no call. If slow answers have ended it, the next calls get their time too.
	own, shared := r.beginShortage(e, now, u)
	since := min(own.since, shared.since)
	waitEnds := since + r.wait(now)
	deadline := waitEnds
	if now >= r.hangUntil {
		deadline = max(waitEnds, min(e.answeredAt, waitEnds)+r.Slow())
	}
	if now < deadline {
		if now < r.queue.settlesAt {
			return Admission(min(deadline, r.queue.settlesAt))
		}
		return Admission(deadline)
	}
	// A probe notices a recovery while the earlier calls are stuck. The calls that have waited must not all become one.
	e.isExtended = e.isExtended && now < e.promptAt+r.Slow()
	if strict.hasExtendedRoom() && now >= max(since+r.patience()+r.late(), own.probeDue(r.late()), shared.probeDue(r.late())) {
		return AllowCall
	}
	r.nextSampleAt, e.isRejected = now+hangLingers, true
	return r.reject(now)
}

// wait returns how long calls wait for room. The patience is spent once in a hang.
func (r *Reserve) wait(now time.Duration) time.Duration {
	if now < r.hangUntil {
		return r.Slow()
	}
	return r.patience()
}

// afterAnswer returns the new start of a wait, or 0 if this answer in time ends it. It was one of held calls.
func (r *Reserve) afterAnswer(since, now, took time.Duration, held int64) time.Duration {
	if since = max(since, now-r.wait(now)*2) + took*answerWeight/time.Duration(held); since < now {
		return since
	}
	return 0
}

// reject records that such a wait has ended without room.
func (r *Reserve) reject(now time.Duration) Admission {
	r.rejectedAt, r.hangUntil = now, now+hangLingers
	return RejectCall
}

// RecordSent records that the breaker has allowed the call too.
func (r *Reserve) RecordSent(e *Endpoint, now time.Duration) {
	if r.Shortage != nil {
		r.Shortage.lastSent = now
	}
	if e.Shortage != nil {
		e.Shortage.lastSent = now
	}
}

func (r *Reserve) RecordEnd(e *Endpoint, now time.Duration, u Usage, isAnswer bool, took time.Duration) {
	e.reviewCrowds(u)
	isShort := r.Shortage != nil || !r.asConnections(e, now, u).hasRoom()
	fillsPool := !e.hasCrowd() && r.queue.peak == 0 && isShort && (!u.mayHoldConnections() || !u.hasRoom())
	isFirst := isAnswer && (r.Samples == 0 || r.Samples < firstSamples && !r.hasRejected(now))
	if isFirst {
		r.firstUntil = now
	}
	if isFirst || isAnswer && max(now-took, 0) < r.firstUntil {
		r.learn(now, took, fillsPool)
	}
	slow := r.Slow()
	e.recent = (e.recent*7 + min(took, slow*4)) / 8
	r.hasHung = !isAnswer && took > slow
	// In a partial hang, the room that stuck calls leave can take longer to fill again.
	if now < min(r.hangUntil, r.rejectedAt+took) {
		r.hangUntil = now + hangLingers
	}
	// A service that usually fills the pool is in a rush, and may answer more slowly than at its start.
	isExcused := isAnswer && r.usualShortage > usually && took <= r.patience()
	isSlow := !isExcused && (r.hasHung || e.recent > slow)
	if isAnswer && now >= r.nextSampleAt && (!isSlow || !isShort) {
		r.learn(now, min(took, slow), fillsPool)
	}
	if e.suspectUntil = 0; isSlow {
		e.suspectUntil = now + took
	}
	isNeeded := isShort || e.Shortage != nil
	if isAnswer {
		if e.answeringUntil = 0; isNeeded || e.answerDue != 0 || u.isWide() {
			e.answeringUntil = now + max(took, slow)
		}
		e.answeredAt, e.answerDue = now, 0
	}
	// A crowd of slow calls has been served, so the next one may wait again.
	if isAnswer && e.hasCrowd() && !e.isRejected && u.Own+u.OwnWaiting == 0 {
		r.Shortage, e.Shortage, e.crowd, e.scopedCrowd = nil, nil, crowd{}, crowd{}
	}
	if isExcused || !isSlow && took <= slow {
		e.isExtended = isNeeded
		rest := e.Shortage
		r.Shortage, e.Shortage, e.isRejected = nil, nil, false
		if rest.lasts(now) {
			if since := r.afterAnswer(rest.since, now, took, u.Endpoint+1); since != 0 {
				e.Shortage = &shortage{since, rest.lastSent, cmp.Or(rest.endsAt, now+slowMin)}
			}
		}
		r.promptAt, e.promptAt = [2]time.Duration{now, r.siblingPromptAt(e)}, now
	} else if isSlow && (r.promptAt[0] == e.promptAt || r.promptAt[1] == e.promptAt) {
		r.promptAt = [2]time.Duration{r.siblingPromptAt(e), 0}
	}
}

func (r *Reserve) Slow() time.Duration {
	return max(r.Usual*slowFactor, slowMin)
}

func (r *Reserve) late() time.Duration {
	return max(r.Usual*lateFactor, lateMin)
}

func (r *Reserve) patience() time.Duration {
	return max(r.late(), PatienceMin)
}

func (r *Reserve) hasRejected(now time.Duration) bool {
	return r.nextSampleAt > now+sampleEvery
}

func (r *Reserve) followStart(now time.Duration, u Usage) {
	r.firstCallAt = cmp.Or(r.firstCallAt, now)
	r.hasFilledAtOnce = r.hasFilledAtOnce || now < r.firstCallAt+agentWait && !u.hasRoom()
}

func (r *Reserve) mayFill(now time.Duration, role Role) bool {
	isStarting := r.hasFilledAtOnce && now < r.firstCallAt+r.patience()
	isNew := r.Samples == 0 && (role == JobRole || isStarting)
	return role != ServerRole && !r.hasHung && (isNew || r.usualShortage > usually)
}

func (r *Reserve) followQueue(e *Endpoint, now time.Duration, u Usage) {
	e.reviewCrowds(u)
	if r.queue.since == 0 || u.Own < u.Workers && u.OwnWaiting == 0 && r.Shortage == nil && e.Shortage == nil {
		r.queue = queueGrowth{since: now}
	}
	r.queue.follow(now, u)
}

// passesInCrowd allows for a size that is that of a connection pool. So a name that does not answer leaves room to a
// healthy sibling, unless its calls are a fan-out, which ends by itself.
func (r *Reserve) passesInCrowd(e *Endpoint, now time.Duration, u Usage) bool {
	c := &e.crowd
	if u.IsScoped {
		c = &e.scopedCrowd
	}
	// Calls add up during any long wait, so a crowd must show early.
	begins := u.isCrowded() && (e.Shortage == nil || now < e.Shortage.since+r.late())
	if e.isRejected || !c.exists && !begins {
		return false
	}
	since := now
	for _, s := range [...]*shortage{r.Shortage, e.Shortage} {
		if s != nil {
			since = min(since, s.since)
		}
	}
	c.exists = true
	c.isOvertaken = c.isOvertaken || r.siblingPromptAt(e) > since+r.Slow()
	c.isFanOut = c.isFanOut || !u.IsScoped && r.queue.hasSettled(now, u, r.late())

	// The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
	isAnswering := r.keepsUp(e, now) && e.answeredAt > r.queue.since+r.Slow()
	areSiblingsStuck := now >= since+r.late() && u.Own > u.Endpoint
	hasHealthySibling := c.isOvertaken || r.hasSibling(e, now) && !areSiblingsStuck
	return isAnswering || !r.hasHung && (c.isFanOut || !hasHealthySibling)
}

// passesAsSlowFanOut does not count quick answers, because they also come while some of the calls hang.
func (r *Reserve) passesAsSlowFanOut(e *Endpoint, now time.Duration, u Usage) bool {
	if r.hasHung || e.isRejected {
		return false
	}
	isSlow := e.answeringUntil > e.answeredAt+r.Slow()
	if u.isWide() && isSlow && r.keepsUp(e, now) {
		r.fanOutUntil = e.answeringUntil
		return true
	}
	// Its siblings must not be left without room.
	return u.Endpoint == 0 && now < r.fanOutUntil
}

// keepsUp returns whether the name's latest answer is fresh, and took at most twice as long as a late call.
func (r *Reserve) keepsUp(e *Endpoint, now time.Duration) bool {
	return now < e.answeringUntil && e.answeringUntil <= e.answeredAt+r.late()*2
}

// count returns the use that counts against a name.
func (r *Reserve) count(e *Endpoint, now time.Duration, u Usage) Usage {
	if now >= e.answeringUntil {
		u = r.asConnections(e, now, u)
	}
	// If all services together exceed the workers, each gets its share as if it were alone.
	if u.Total+u.Waiting >= u.Workers {
		return u.alone()
	}
	return u
}

// asConnections serves programs that have stated their connections as the size. A locked table must leave some to its siblings.
func (r *Reserve) asConnections(e *Endpoint, now time.Duration, u Usage) Usage {
	if u.mayHoldConnections() && r.hasSibling(e, now) {
		return u.withParallelCalls()
	}
	return u
}

// share returns the use that must fit the share, and whether the larger share will do. A name that has just been slow
// does not get the pool's last worker, and a busy one leaves the last of the share to a sibling.
func (r *Reserve) share(e *Endpoint, now time.Duration, u Usage) (strict Usage, mayExtend bool) {
	isBusy := u.Endpoint > 0 || u.Own > 0 && now < e.suspectUntil
	isPrompt := e.isExtended && now < e.promptAt+r.Slow()
	if strict = e.asSuspect(now, u); isBusy && !isPrompt && r.hasSibling(e, now) {
		strict = strict.withMore(1)
	}
	return strict, e.isExtended || !isBusy
}

// beginShortage returns the name's shortage, and that of its service if no sibling has room either.
func (r *Reserve) beginShortage(e *Endpoint, now time.Duration, u Usage) (own, shared *shortage) {
	if !e.Shortage.lasts(now) {
		e.Shortage = &shortage{since: now, lastSent: now}
	}
	e.Shortage.endsAt = 0
	if e.asSuspect(now, u).hasRoom() {
		return e.Shortage, e.Shortage
	}
	if r.Shortage == nil {
		r.Shortage = &shortage{since: now, lastSent: now}
	}
	return e.Shortage, r.Shortage
}

func (r *Reserve) hasSibling(e *Endpoint, now time.Duration) bool {
	sibling := r.siblingPromptAt(e)
	return sibling != 0 && now < sibling+promptFor
}

func (r *Reserve) siblingPromptAt(e *Endpoint) time.Duration {
	if r.promptAt[0] == e.promptAt {
		return r.promptAt[1]
	}
	return r.promptAt[0]
}

func (r *Reserve) learn(now, took time.Duration, isShort bool) {
	short := 0.0
	if isShort {
		short = 1
	}
	r.Samples = min(r.Samples+1, SamplesMax)
	r.Usual = (r.Usual*time.Duration(r.Samples-1) + took) / time.Duration(r.Samples)
	r.usualShortage += (short - r.usualShortage) / float64(r.Samples)
	r.nextSampleAt = now + sampleEvery
}
