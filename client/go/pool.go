package breakerd

import (
	"cmp"
	"container/list"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"example.com/breakerd/internal/base"
	poolrules "example.com/breakerd/internal/pool"
	"example.com/breakerd/internal/scope"
)

const workersDefault, workersMax = 10_000, 1_000_000

// pool counts a client's calls in flight, and queues those that the [reserve] makes wait.
type pool struct {
	workers       int64
	source        string
	waiting       atomic.Int64
	permitWaiters atomic.Int64 // The calls in all wait queues.
	_             cacheLine
	total         atomic.Int64
	scopes        scope.Level
	_             cacheLine

	mutex        sync.Mutex // Also guards each serviceUse, poolUse, waitQueue and worker. It may be taken with any other held.
	isEnforced   bool       // For a service without limits from the agent.
	services     map[string]*serviceUse
	queued       list.List   // Of *poolUse: those with waiting calls, in the order of their turns.
	timer        *time.Timer // Ends the earliest wait.
	listed       []*tally    // Those with a report in the next batch.
	listedQueues []*waitQueue
	hasWarned    atomic.Bool // Of waiting calls that hold most workers.
}

// cacheLine separates a counter that every call writes from the fields that every call reads.
type cacheLine [64]byte

// poolUse is one name's part of a pool.
type poolUse struct {
	pool     *pool
	service  *serviceUse
	held     *counter
	isSummed bool
	// Whether the name has answered and has no shortage, for readers without the mutex.
	isSteady atomic.Bool

	scopes           scope.Level
	endpoint         poolrules.Endpoint
	pooled           poolrules.PooledName
	hasAnswered      bool
	undecided        int64 // The held workers whose calls wait for the breaker's decision, outside of a kept slot.
	idleSlots        int64 // The slots that guards keep, without a held worker of this name in them.
	stalledStreams   int64 // The held workers of streams, which take no slot.
	mode             string
	maxConcurrent    int64
	queue            list.List     // Of *waiter.
	turn             *list.Element // Its place in pool.queued.
	report           poolReport
	shortWaits, jobs *waitQueue // Nil before their first call.
}

type waiter struct {
	worker    *worker
	isAllowed chan bool
}

// poolSize returns the number of workers, and its source.
func (l *link) poolSize() (int64, string) {
	option := ""
	if l.options.Workers != 0 {
		option = strconv.Itoa(l.options.Workers)
	}
	for _, setting := range [][2]string{{"Options.Workers", option}, {"BREAKERD_WORKERS", os.Getenv("BREAKERD_WORKERS")}} {
		text := strings.TrimSpace(setting[1])
		if workers, _ := strconv.ParseInt(text, 10, 64); workers >= 1 && workers <= workersMax {
			return workers, "option"
		} else if text != "" {
			l.warn("breakerd ignores "+setting[0]+": expected an integer from 1 to 1000000", "value", text)
		}
	}
	return workersDefault, "default"
}

func (p *pool) isStated() bool {
	return p.source == "option"
}

// wake decides the waiting calls again after a change without the mutex.
func (p *pool) wake() {
	if p.waiting.Load() > 0 {
		p.change(func() {})
	}
}

// change holds the mutex, and then decides the waiting calls again.
func (p *pool) change(change func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	change()
	if p.queued.Len() > 0 {
		p.serve()
	}
}

// serve decides the waiting calls. The names take turns, and the calls of each keep their order.
func (p *pool) serve() {
	var due poolrules.Admission
	for turn := p.queued.Front(); turn != nil; {
		u, next := turn.Value.(*poolUse), turn.Next()
		if verdict := u.serveFirst(); verdict != poolrules.AllowCall && verdict != poolrules.RejectCall {
			due = min(cmp.Or(due, verdict), verdict)
		} else if u.queue.Len() > 0 {
			p.queued.MoveToBack(turn)
			next = cmp.Or(next, turn)
		}
		turn = next
	}
	if due != 0 && p.timer == nil {
		p.timer = time.AfterFunc(time.Duration(due)-now(), func() { p.change(func() {}) })
	} else {
		base.SetTimer(p.timer, due != 0, time.Duration(due)-now())
	}
}

// isAmple returns whether a call needs neither the rule nor a duration, if this many others are in flight.
func (u *poolUse) isAmple(total int64) bool {
	return 2*(total+u.pool.permitWaiters.Load()+1) < u.pool.workers && u.isSteady.Load() && !u.service.isTight.Load()
}

// takePlain takes a worker without the mutex, if the pool is ample.
func (u *poolUse) takePlain() bool {
	for total := u.pool.total.Load(); u.isAmple(total); total = u.pool.total.Load() {
		if u.pool.total.CompareAndSwap(total, total+1) {
			u.addHeld(1)
			return true
		}
	}
	return false
}

// releasePlain returns such a worker after a call that was not timed.
func (u *poolUse) releasePlain(request *scope.Call) {
	if u.plainRequest(request) != nil {
		u.countRequest(request, scope.Counts{InFlight: -1})
	}
	u.addHeld(-1)
	u.pool.total.Add(-1)
	u.pool.wake()
}

// admit decides a call without a wait. queued is 1 if the reserve already holds it, and otherwise 0. It needs the mutex,
// as do the methods below.
func (u *poolUse) admit(request *scope.Call, queued int64) poolrules.Admission {
	if u.isAmple(u.pool.total.Load()) {
		return poolrules.AllowCall
	}
	others := u.usage(request, queued)
	others.Total += u.pool.permitWaiters.Load()
	return u.applyRule(others, false, false)
}

// admitAttempt decides a call with a wait. queued is 1 if it is in its queue. The other waiters do not count as calls in
// flight, because they would block each other.
func (u *poolUse) admitAttempt(request *scope.Call, queued int64, isJob bool) poolrules.Admission {
	if u.isAmple(u.pool.total.Load()) {
		return poolrules.AllowCall
	}
	others := u.usage(request, 0)
	others.Waiting += u.pool.permitWaiters.Load() - queued
	others.OwnWaiting += u.service.permitWaiters - queued
	return u.applyRule(others, queued > 0, isJob)
}

// applyRule follows the name's mode.
func (u *poolUse) applyRule(others poolrules.Usage, isRepeated, isJob bool) poolrules.Admission {
	r, at := &u.service.reserve, now()
	if r.AwaitsAgent(at, others) {
		return poolrules.Admission(r.AgentDue)
	}
	mode := u.mode
	if mode == "" && (u.pool.isEnforced || u.service.connections.Size > 0) {
		mode = "enforce"
	}
	if mode != "enforce" && mode != "shadow" {
		return poolrules.AllowCall
	}
	verdict := u.service.connections.Admit(&u.pooled, at, poolrules.HeldConnections{Own: u.service.held(), Endpoint: u.held.Load()}, others, r)
	if verdict == poolrules.AllowCall {
		role := poolrules.UnknownRole
		if isJob || !u.pool.isStated() {
			role = poolrules.JobRole
		}
		verdict = r.Admit(&u.endpoint, at, others, role)
	}
	u.publish()
	if mode == "enforce" {
		return verdict
	}
	if verdict == poolrules.RejectCall && !isRepeated {
		u.report.wouldReject++
	}
	return poolrules.AllowCall
}

func (u *poolUse) serveFirst() poolrules.Admission {
	request := u.queue.Front().Value.(*waiter).worker.request
	verdict := u.decide(u.queue.Front())
	if verdict == poolrules.AllowCall {
		u.serveRequest(request)
	}
	return verdict
}

// serveRequest decides the waiting calls of a request that has got a worker, so that it does not wait behind others.
func (u *poolUse) serveRequest(request *scope.Call) {
	if request == nil || u.queue.Len() == 0 {
		return
	}
	for place, left := u.queue.Front(), request.Others(&u.scopes).Own.Waiting; left > 0; {
		next := place.Next()
		if request.SharesScope(place.Value.(*waiter).worker.request) {
			if left--; u.decide(place) != poolrules.AllowCall {
				return
			}
		}
		place = next
	}
}

// decide removes a waiting call from the queue, unless it has to wait on.
func (u *poolUse) decide(place *list.Element) poolrules.Admission {
	verdict := u.admit(place.Value.(*waiter).worker.request, 1)
	if verdict == poolrules.AllowCall || verdict == poolrules.RejectCall {
		u.dequeue(place, verdict == poolrules.AllowCall)
	}
	return verdict
}

func (u *poolUse) enqueue(call *waiter) *list.Element {
	if u.queue.Len() == 0 {
		u.turn = u.pool.queued.PushBack(u)
	}
	u.service.waiting++
	u.countRequest(call.worker.request, scope.Counts{Waiting: 1})
	u.pool.waiting.Add(1)
	return u.queue.PushBack(call)
}

func (u *poolUse) dequeue(place *list.Element, isAllowed bool) {
	call := u.queue.Remove(place).(*waiter)
	if u.queue.Len() == 0 {
		u.pool.queued.Remove(u.turn)
	}
	u.service.waiting--
	u.countRequest(call.worker.request, scope.Counts{Waiting: -1})
	u.pool.waiting.Add(-1)
	call.worker.endAdmission(isAllowed)
	call.isAllowed <- isAllowed
}

func (u *poolUse) recordEnd(request *scope.Call, call ended) {
	isAnswer := call.Result == Success || call.Result == Ignored
	s, at := u.service, now()
	s.reserve.RecordEnd(&u.endpoint, at, u.usage(request, 0), isAnswer, call.took)
	if isAnswer {
		u.hasAnswered = true
		s.connections.RecordAnswer(&u.pooled, at, call.took, &s.reserve)
	}
	u.publish()
}

// publish updates what isAmple reads.
func (u *poolUse) publish() {
	u.isSteady.Store(u.hasAnswered && u.endpoint.Shortage == nil)
	u.service.isTight.Store(u.service.reserve.Shortage != nil || u.service.connections.Size > 0)
}
