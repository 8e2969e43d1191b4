package pool

// A port of client/src/reserve/usage.rs, which explains the fields.

const reserveShare, extendedShare = 3, 7

// Usage is the use of a pool by all requests but the one whose call asks, or has just ended.
type Usage struct {
	Workers, Total, Own, Endpoint   int64
	Waiting, OwnWaiting             int64
	Scoped, ScopedWaiting, Parallel int64
	IsScoped, HasCall, HasPool      bool
}

func (u Usage) spare() int64 {
	return max(u.Workers-u.Total-1, 0)
}

func (u Usage) hasRoom() bool {
	return u.Workers <= 1 || u.Own <= reserveShare*u.spare()
}

func (u Usage) hasExtendedRoom() bool {
	return u.spare() >= 2 && u.Own <= extendedShare*u.spare()
}

// isCrowded returns whether the service has more requests than there are workers, with the one that asks.
func (u Usage) isCrowded() bool {
	return u.Own+u.OwnWaiting >= u.Workers
}

// isWide returns whether the call is in a scope, and the name's parallel calls make the calls outnumber the workers.
func (u Usage) isWide() bool {
	return u.IsScoped && u.Parallel > 0 && u.Own+u.OwnWaiting+u.Parallel >= u.Workers
}

func (u Usage) unscopedWaiting() int64 {
	return u.OwnWaiting - u.ScopedWaiting
}

func (u Usage) alone() Usage {
	u.Total = u.Own
	return u
}

func (u Usage) withMore(held int64) Usage {
	u.Total, u.Own = u.Total+held, u.Own+held
	return u
}

// withoutBackground lets a scope in a crowd count only scopes. The other calls must neither hold it back nor lift its reserve.
func (u Usage) withoutBackground() Usage {
	if u.IsScoped && u.isCrowded() {
		u.Total, u.Own, u.Endpoint = u.Total-(u.Own-u.Scoped), u.Scoped, min(u.Endpoint, u.Scoped)
		u.Waiting, u.OwnWaiting = max(u.Waiting-u.unscopedWaiting(), 0), u.ScopedWaiting
	}
	return u
}

// mayHoldConnections returns whether the name has parallel calls that may hold connections which were stated as workers.
func (u Usage) mayHoldConnections() bool {
	return u.Parallel > 0 && !u.HasPool
}

// withParallelCalls counts the name's parallel calls as connections, and expects as many of the request that asks. Once
// they exceed the pool, it is either lost or not one of connections.
func (u Usage) withParallelCalls() Usage {
	if u.Own+u.Parallel >= u.Workers {
		return u
	}
	return u.withMore(u.Parallel + u.Parallel/max(u.Endpoint, 1))
}
