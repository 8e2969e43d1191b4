package breakerd

import (
	"slices"
	"sync/atomic"

	"example.com/breakerd/internal/base"
)

const servedMax = 64

// Serves tells the agent that other programs call this process under the given service name, so that the agent can find
// the root cause of an outage. It is cheap enough to call for every request. Invalid names, and all names after the
// first 64, are ignored.
func (c *Client) Serves(name string) {
	c.agent.serves(name)
}

// servedNames only grows. It changes under the link's mutex.
type servedNames struct {
	names atomic.Value // A []string.
	sent  int          // How many the present connection has been told.
}

func (s *servedNames) all() []string {
	names, _ := s.names.Load().([]string)
	return names
}

func (s *servedNames) accepts(name string) bool {
	names := s.all()
	return len(names) < servedMax && !slices.Contains(names, name) && base.CheckName(name) == nil
}

func (l *link) serves(name string) {
	if !l.served.accepts(name) {
		return
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.served.accepts(name) {
		l.served.names.Store(append(l.served.all(), name))
		l.sendServed()
	}
}

// sendServed queues the names that the connection lacks. The caller holds the mutex.
func (l *link) sendServed() {
	if !l.isConnected.Load() {
		return
	}
	for _, name := range l.served.all()[l.served.sent:] {
		l.unsent = append(l.unsent, "serves\t"+wireName(name)+"\n"...)
		l.served.sent++
		signal(l.due)
	}
}
