package breakerd

// A port of client/src/reserve/service_pool.rs, which specifies the rule and explains the fields.

import (
	"cmp"
	"time"
)

const poolSilenceMax = 10 * time.Second

// servicePool is a service's own pool. Its owner provides the lock and the time, which is never zero.
type servicePool struct {
	size       int64
	answeredAt [2]time.Duration
}

// pooledName is what that pool knows about one name.
type pooledName struct {
	answeredAt, waitsSince, overtakenAt time.Duration
}

func (p *servicePool) admit(n *pooledName, now time.Duration, u usage, r *reserve) admission {
	if u.endpoint == 0 || (usage{workers: p.size, total: u.own + 1, own: u.endpoint + 1}).hasRoom() {
		n.waitsSince, n.overtakenAt = 0, 0
	}
	sibling := p.siblingAnsweredAt(n)
	if sibling == 0 || now >= sibling+promptFor || (usage{workers: p.size, total: u.own, own: u.endpoint}).hasRoom() {
		return allowCall
	}
	if n.waitsSince = cmp.Or(n.waitsSince, now); sibling >= n.waitsSince+r.slow() {
		n.overtakenAt = cmp.Or(n.overtakenAt, sibling)
	}
	patience, deadline := r.patience(), max(n.waitsSince, sibling)+poolSilenceMax
	isStuck := n.overtakenAt != 0 && sibling >= n.overtakenAt+patience && now < sibling+patience
	u.total, u.own = u.total+u.ownWaiting, u.own+u.ownWaiting
	switch {
	case now < n.waitsSince+patience:
		return admission(n.waitsSince + patience)
	case now >= deadline:
		return allowCall
	case isStuck || !u.hasRoom():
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
