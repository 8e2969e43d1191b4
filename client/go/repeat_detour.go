package breakerd

// Keeps a second attempt away from the connection and the address of the first. net/http cannot be told which pooled
// connection to take, so each address has a spare sender that only second attempts and tests use.

import (
	"slices"

	"example.com/breakerd/internal/choose"
)

const sparesMax = 256 // Of one base.

// detour has the addresses of both attempts. One that is unknown, or cannot be chosen, is empty.
type detour struct {
	from, to string
	isTest   bool // Whether it leads a first attempt to an avoided address instead.
}

func (c *balancedCall) noteDial(address string) {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	c.dialed = address
}

// findDetour returns nil if the name has other addresses, and all of them are failing.
func (c *balancedCall) findDetour() *detour {
	c.origin.mutex.Lock()
	defer c.origin.mutex.Unlock()
	d, offered := &detour{from: c.dialed}, c.origin.offered
	if k := c.current.keptConnection; k != nil {
		d.from = k.address
	}
	other := c.newChoice(offered)
	if other == nil {
		if c.sender.dial != nil {
			d.to = firstUntried(offered, map[string]bool{d.from: true})
		}
		return d
	}
	other.rival = &instance{name: choose.InstanceName(d.from)}
	if other.subscribe(now()); !other.pick(filter{at: now()}) {
		return nil
	}
	other.withdraw() // The call counts once it has its connection.
	d.to = offered[other.index]
	return d
}

// skipped returns the addresses that the next dial must leave out. The receiver may be nil, as for isMissedBy.
func (d *detour) skipped(offered []string, tried map[string]bool) map[string]bool {
	if d == nil || tried[d.to] || !slices.Contains(offered, d.to) {
		return tried
	}
	others := map[string]bool{}
	for _, address := range offered {
		others[address] = address != d.to
	}
	return others
}

// isMissedBy returns whether a connection to this address must not stay in the spare sender.
func (d *detour) isMissedBy(address string) bool {
	return d != nil && (d.isTest || d.to != "" && d.to != address)
}

// spareFor returns the sender itself if its base cannot be cloned.
func (s *sender) spareFor(address string) *sender {
	if !s.ownsConnections() {
		return s
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.spares == nil {
		s.spares = map[string]*sender{}
	}
	if s.spares[address] == nil {
		makeRoom(s.spares, sparesMax)
		s.spares[address] = newSender(s.base)
	}
	return s.spares[address]
}
