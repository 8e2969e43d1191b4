package breakerd

// Turns a pool's counts of calls into counts of requests, as client/src/reserve/scopes.rs does.

import (
	"example.com/breakerd/internal/scope"

	poolrules "example.com/breakerd/internal/pool"
)

// heldWorkers returns how many requests have a call in flight.
func (p *pool) heldWorkers() int64 {
	return max(p.total.Load()-p.scopes.Surplus(), 0)
}

// reportedHeld returns the workers that a name holds, or its connections if they fill its share of its service's pool.
func (u *poolUse) reportedHeld() int64 {
	if u.pooled.WaitsSince != 0 {
		return u.held.Load()
	}
	return max(u.held.Load()-u.scopes.Surplus(), 0)
}

// countRequest changes the calls of a request, which may be nil, at all levels.
func (u *poolUse) countRequest(request *scope.Call, change scope.Counts) {
	request.Count(change, &u.pool.scopes, &u.service.scopes, &u.scopes)
}

// plainRequest returns the request under which a call from takePlain counts. An ample pool of the default size needs none.
func (u *poolUse) plainRequest(request *scope.Call) *scope.Call {
	if request == nil || !u.pool.isStated() {
		return nil
	}
	return request
}

// joinPlain adds such a call to its request.
func (u *poolUse) joinPlain(request *scope.Call) {
	if u.plainRequest(request) != nil {
		u.countRequest(request, scope.Counts{InFlight: 1})
		u.pool.wake() // Until now, the call has looked like a further request.
	}
}

// usage leaves out the request of a call. queued is 1 if the reserve holds that call. It needs the mutex.
func (u *poolUse) usage(request *scope.Call, queued int64) poolrules.Usage {
	p, s := u.pool, u.service
	inPool, inService, inName := request.Others(&p.scopes), request.Others(&s.scopes), request.Others(&u.scopes)
	if request != nil {
		queued = 0 // It is left out with its scope.
	}
	// Plain calls may begin or end between these readings.
	own := max(s.held()-inService.Excess.InFlight, 0)
	return poolrules.Usage{
		Workers:       p.workers,
		Total:         max(p.total.Load()-inPool.Excess.InFlight, 0),
		Own:           own,
		Endpoint:      max(u.held.Load()-inName.Excess.InFlight, 0),
		Waiting:       p.waiting.Load() - queued - inPool.Excess.Waiting,
		OwnWaiting:    s.waiting - queued - inService.Excess.Waiting,
		Scoped:        min(inService.Holding, own),
		ScopedWaiting: inService.Waiting,
		Parallel:      inName.Parallel,
		IsScoped:      request != nil,
		HasCall:       inName.Own.InFlight > 0,
		HasPool:       s.connections.Size > 0,
	}
}
