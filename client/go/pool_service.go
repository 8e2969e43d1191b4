package breakerd

import (
	"strings"
	"sync/atomic"

	poolrules "example.com/breakerd/internal/pool"
	"example.com/breakerd/internal/scope"
)

// summedMax is how many names of a service are summed on demand, so that their calls need not write a shared counter.
const summedMax = 16

// serviceUse is the part of a pool that all names below one service share.
type serviceUse struct {
	// The workers of the names that are not summed, less those that inner calls to the service replace.
	rest counter
	// Whether the reserve has a shortage, or the service a pool of its own, for readers without the mutex.
	isTight atomic.Bool
	_       cacheLine
	scopes  scope.Level
	_       cacheLine

	summed        []*counter
	names         int
	waiting       int64
	permitWaiters int64
	reserve       poolrules.Reserve
	connections   poolrules.ServicePool
}

type counter struct {
	atomic.Int64
	_ cacheLine
}

// held needs the pool's mutex.
func (s *serviceUse) held() int64 {
	held := s.rest.Load()
	for _, each := range s.summed {
		held += each.Load()
	}
	return held
}

// WithPool sets the size of the service's connection pool, such as ten database connections, and returns s. All of the
// client's service names with the same first segment, such as "db/orders" and "db/users", share that pool, and a slow
// name cannot take its last connections. Further calls to the slow name wait. They are rejected with the code
// "pool_full" only while calls to another name are being answered. [Options.Workers] still applies.
//
// A size outside of 1 to 1,000,000 is logged and ignored.
func (s *Service) WithPool(size int) *Service {
	if size < 1 || size > workersMax {
		s.agent.warn("breakerd ignores WithPool: expected an integer from 1 to 1000000", "service", s.name, "value", size)
	} else if l, isReal := s.agent.(*link); isReal && !l.pool.setConnections(s.name, int64(size)) {
		l.warn("breakerd ignores WithPool: there are too many services", "service", s.name)
	}
	return s
}

// setConnections returns false if the table of services is full.
func (p *pool) setConnections(name string, size int64) (hasRoom bool) {
	p.change(func() {
		if hasRoom = len(p.services) < 2*servicesMax; hasRoom {
			s := p.serviceOf(name)
			s.connections.Size = size
			s.isTight.Store(true)
		}
	})
	return hasRoom
}

// serviceOf needs the pool's mutex.
func (p *pool) serviceOf(name string) *serviceUse {
	service, _, _ := strings.Cut(name, "/")
	if p.services == nil {
		p.services = map[string]*serviceUse{}
	}
	if p.services[service] == nil {
		p.services[service] = &serviceUse{scopes: scope.Level{CountsHolders: true}}
	}
	return p.services[service]
}

// addName initializes the use of a new name.
func (p *pool) addName(name string, u *poolUse) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	s := p.serviceOf(name)
	s.names++
	u.pool, u.service, u.held = p, s, &counter{}
	if u.isSummed = len(s.summed) < summedMax; u.isSummed {
		s.summed = append(s.summed, u.held)
	}
}

// removeName forgets a service with its last name, unless it has a pool of its own.
func (p *pool) removeName(name string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	service, _, _ := strings.Cut(name, "/")
	if p.services[service].names--; p.services[service].names == 0 && p.services[service].connections.Size == 0 {
		delete(p.services, service)
	}
}

// addHeld counts a worker for the name and its service.
func (u *poolUse) addHeld(change int64) {
	if u.held.Add(change); !u.isSummed {
		u.service.rest.Add(change)
	}
}
