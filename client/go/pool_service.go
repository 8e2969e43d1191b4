package breakerd

import (
	"strings"
	"sync/atomic"
)

// summedMax is how many names of a service are summed on demand, so that their calls need not write a shared counter.
const summedMax = 16

// serviceUse is the part of a pool that all names below one service share.
type serviceUse struct {
	// The workers of the names that are not summed, less those that inner calls to the service replace.
	rest counter
	// Whether the reserve has a shortage, for readers without the mutex.
	isShort atomic.Bool

	summed        []*counter
	names         int
	waiting       int64
	permitWaiters int64
	reserve       reserve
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

// addName initializes the use of a new name.
func (p *pool) addName(name string, u *poolUse) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	service, _, _ := strings.Cut(name, "/")
	if p.services == nil {
		p.services = map[string]*serviceUse{}
	}
	if p.services[service] == nil {
		p.services[service] = &serviceUse{}
	}
	s := p.services[service]
	s.names++
	u.pool, u.service, u.held = p, s, &counter{}
	if u.isSummed = len(s.summed) < summedMax; u.isSummed {
		s.summed = append(s.summed, u.held)
	}
}

// removeName forgets a service with its last name.
func (p *pool) removeName(name string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	service, _, _ := strings.Cut(name, "/")
	if p.services[service].names--; p.services[service].names == 0 {
		delete(p.services, service)
	}
}

// addHeld counts a worker for the name and its service.
func (u *poolUse) addHeld(change int64) {
	if u.held.Add(change); !u.isSummed {
		u.service.rest.Add(change)
	}
}
