package breakerd

// A port of client/src/reserve/service_pool.rs, which specifies the rule and explains the fields.

import (
	"cmp"
	"time"
)

// servicePool is a service's own pool. Its owner provides the lock and the time, which is never zero.
type servicePool struct {
	size       int64
	answeredAt [2]time.Duration
}

// pooledName is what that pool knows about one name.
type pooledName struct {
	answeredAt, waitsSince, overtakenAt time.Duration
}

// heldConnections are the other calls in flight, whichever request they belong to: to the service, and to the name.
type heldConnections struct {
	own, endpoint int64
}

func (p *servicePool) admit(n *pooledName, now time.Duration, held heldConnections, u usage, r *reserve) admission {
	connections := usage{workers: p.size, total: held.own, own: held.endpoint}
	// The next waiting call takes a single free connection, so that does not end the wait.
	if held.endpoint == 0 || connections.withMore(1).hasRoom() {
		n.waitsSince, n.overtakenAt = 0, 0
	}
	sibling := p.siblingAnsweredAt(n)
	if sibling == 0 || now >= sibling+promptFor || connections.hasRoom() {
		return allowCall
	}
	if n.waitsSince = cmp.Or(n.waitsSince, now); sibling >= n.waitsSince+r.slow() {
		n.overtakenAt = cmp.Or(n.overtakenAt, sibling)
	}
	patience, deadline := r.patience(), max(n.waitsSince, sibling)+silenceMax
	isStuck := n.overtakenAt != 0 && sibling >= n.overtakenAt+patience && now < sibling+patience
	hasWorker := u.hasCall || u.withMore(u.ownWaiting).hasRoom()
	switch {
	case now < n.waitsSince+patience:
		return admission(n.waitsSince + patience)
	case now >= deadline:
		return allowCall
	case isStuck || !hasWorker:
		return rejectCall
	default:
		return admission(deadline)
	}
}

func (p *servicePool) recordAnswer(n *pooledName, now, took time.Duration, r *reserve) {
	if took <= r.slow() {
		p.answeredAt = [2]time.Duration{now, p.siblingAnsweredAt(n)}
		*n = pooledName{answeredAt: now}
	}
}

func (p *servicePool) siblingAnsweredAt(n *pooledName) time.Duration {
	if p.answeredAt[0] == n.answeredAt {
		return p.answeredAt[1]
	}
	return p.answeredAt[0]
}
