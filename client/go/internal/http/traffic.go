package http

// Tells a queue behind a hanging service from one behind other calls. All times are from one monotonic clock.

import (
	"hash/maphash"
	"sync/atomic"
	"time"
)

// StallAfter is the silence after which a service stalls. A flowing download pauses for less.
const StallAfter = time.Second

// Traffic follows the HTTP calls of one service.
type Traffic struct {
	// Waiting counts the calls that have left the queue and wait for the service.
	Waiting atomic.Int64
	// Queued counts the calls in the queue that would otherwise be in flight.
	Queued atomic.Int64

	heard atomic.Int64
	pool  atomic.Pointer[Pool] // That of the latest queued call.
}

// Hear notes a response's headers, a piece of its body, or the progress of an upload. The events of a stream do not count,
// because they can flow through a hang.
func (t *Traffic) Hear(now time.Duration) {
	t.heard.Store(int64(now))
}

// QueueAt notes the pool for which a call waits.
func (t *Traffic) QueueAt(pool *Pool) {
	t.pool.Store(pool)
}

// IsSilent returns whether the service is awaited, and has not been heard for this long.
func (t *Traffic) IsSilent(now, length time.Duration) bool {
	since := now - length
	return time.Duration(t.heard.Load()) <= since && (t.Waiting.Load() > 0 || t.pool.Load().isVacantSince(since))
}

// NotInFlight returns how many queued calls the agent must not take for the service's.
func (t *Traffic) NotInFlight(now time.Duration) int64 {
	if t.IsSilent(now, StallAfter) {
		return 0
	}
	return t.Queued.Load()
}

// Pool counts the calls that hold or open one of a host's limited connections.
//
// A queue without such calls waits for attempts to connect, and so for the service. net/http lets those outlast their
// calls, and a program's own dialer may hide them from the trace.
type Pool struct {
	calls atomic.Int64
	left  atomic.Int64
}

// Enter counts a call until it leaves.
func (p *Pool) Enter() {
	p.calls.Add(1)
}

// Leave follows Enter.
func (p *Pool) Leave(now time.Duration) {
	p.left.Store(int64(now))
	p.calls.Add(-1)
}

func (p *Pool) isVacantSince(since time.Duration) bool {
	return p != nil && p.calls.Load() == 0 && time.Duration(p.left.Load()) <= since
}

// Pools needs neither a lock nor eviction, because hosts may share an entry. That can only hide a vacancy, and few hosts
// have a limit.
type Pools [256]Pool

// Of returns the pool of a host and port.
func (p *Pools) Of(address string) *Pool {
	return &p[maphash.String(seed, address)%uint64(len(p))]
}

var seed = maphash.MakeSeed()
