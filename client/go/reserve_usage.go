package breakerd

// A port of client/src/reserve/usage.rs, which explains the fields.

const reserveShare, extendedShare = 3, 7

// usage is the use of a pool by all requests but the one whose call asks, or has just ended.
type usage struct {
	workers, total, own, endpoint   int64
	waiting, ownWaiting             int64
	scoped, scopedWaiting, parallel int64
	isScoped, hasCall, hasPool      bool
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

// isCrowded returns whether the service has more requests than there are workers, with the one that asks.
func (u usage) isCrowded() bool {
	return u.own+u.ownWaiting >= u.workers
}

// isWide returns whether the call is in a scope, and the name's parallel calls make the calls outnumber the workers.
func (u usage) isWide() bool {
	return u.isScoped && u.parallel > 0 && u.own+u.ownWaiting+u.parallel >= u.workers
}

func (u usage) unscopedWaiting() int64 {
	return u.ownWaiting - u.scopedWaiting
}

func (u usage) alone() usage {
	u.total = u.own
	return u
}

func (u usage) withMore(held int64) usage {
	u.total, u.own = u.total+held, u.own+held
	return u
}

// withoutBackground lets a scope in a crowd count only scopes. The other calls must neither hold it back nor lift its reserve.
func (u usage) withoutBackground() usage {
	if u.isScoped && u.isCrowded() {
		u.total, u.own, u.endpoint = u.total-(u.own-u.scoped), u.scoped, min(u.endpoint, u.scoped)
		u.waiting, u.ownWaiting = max(u.waiting-u.unscopedWaiting(), 0), u.scopedWaiting
	}
	return u
}

// mayHoldConnections returns whether the name has parallel calls that may hold connections which were stated as workers.
func (u usage) mayHoldConnections() bool {
	return u.parallel > 0 && !u.hasPool
}

// withParallelCalls counts the name's parallel calls as connections, and expects as many of the request that asks. Once
// they exceed the pool, it is either lost or not one of connections.
func (u usage) withParallelCalls() usage {
	if u.own+u.parallel >= u.workers {
		return u
	}
	return u.withMore(u.parallel + u.parallel/max(u.endpoint, 1))
}
