package pool

// A port of client/src/reserve/service_pool.rs, which specifies the rule and explains the fields.

import (
	"cmp"
	"time"
)

// ServicePool is a service's own pool. Its owner provides the lock and the time, which is never zero.
type ServicePool struct {
	Size       int64
	answeredAt [2]time.Duration
}

// PooledName is what that pool knows about one name.
type PooledName struct {
	answeredAt, WaitsSince, overtakenAt time.Duration
}

// HeldConnections are the other calls in flight, whichever request they belong to: to the service, and to the name.
type HeldConnections struct {
	Own, Endpoint int64
}

func (p *ServicePool) Admit(n *PooledName, now time.Duration, held HeldConnections, u Usage, r *Reserve) Admission {
	connections := Usage{Workers: p.Size, Total: held.Own, Own: held.Endpoint}
	// The next waiting call takes a single free connection, so that does not end the wait.
	if held.Endpoint == 0 || connections.withMore(1).hasRoom() {
		n.WaitsSince, n.overtakenAt = 0, 0
	}
	sibling := p.siblingAnsweredAt(n)
	if sibling == 0 || now >= sibling+promptFor || connections.hasRoom() {
		return AllowCall
	}
	if n.WaitsSince = cmp.Or(n.WaitsSince, now); sibling >= n.WaitsSince+r.Slow() {
		n.overtakenAt = cmp.Or(n.overtakenAt, sibling)
	}
	patience, deadline := r.patience(), max(n.WaitsSince, sibling)+silenceMax
	isStuck := n.overtakenAt != 0 && sibling >= n.overtakenAt+patience && now < sibling+patience
	hasWorker := u.HasCall || u.withMore(u.OwnWaiting).hasRoom()
	switch {
	case now < n.WaitsSince+r.wait(now):
		return Admission(n.WaitsSince + r.wait(now))
	case now >= deadline:
		return AllowCall
	case isStuck || !hasWorker:
		return r.reject(now)
	default:
		return Admission(deadline)
	}
}

func (p *ServicePool) RecordAnswer(n *PooledName, now, took time.Duration, r *Reserve) {
	if took <= r.Slow() {
		p.answeredAt = [2]time.Duration{now, p.siblingAnsweredAt(n)}
		if n.answeredAt, n.overtakenAt = now, 0; n.WaitsSince != 0 {
			n.WaitsSince = r.afterAnswer(n.WaitsSince, now, took, p.Size)
		}
	}
}

func (p *ServicePool) siblingAnsweredAt(n *PooledName) time.Duration {
	if p.answeredAt[0] == n.answeredAt {
		return p.answeredAt[1]
	}
	return p.answeredAt[0]
}
