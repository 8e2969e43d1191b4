package http

// Follows the connections that may have died while they were idle. With HTTP/2, a burst takes one such connection, and
// net/http tells only its first calls that it was idle.

import (
	"net"
	"net/http/httptrace"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

// idleMin is shorter than the idle timeouts of servers, and longer than the pauses of a steady load.
const idleMin = time.Second

// IdleConnections has those that carry calls again, and have not answered one yet.
type IdleConnections struct {
	count    atomic.Int64 // Saves the mutex for other calls.
	mutex    sync.Mutex
	bySocket map[net.Conn]*IdleConnection
}

// IdleConnection is one of them. Its methods accept a nil receiver.
type IdleConnection struct {
	among       *IdleConnections
	socket      net.Conn // Nil if it cannot be a key.
	calls       int
	left        time.Time // When its last call did.
	hasAnswered atomic.Bool
}

// Join returns nil unless the call has got such a connection. The call must leave it.
func (c *IdleConnections) Join(got httptrace.GotConnInfo) *IdleConnection {
	wasIdle, socket := got.WasIdle && got.IdleTime >= idleMin, got.Conn
	if !wasIdle && c.count.Load() == 0 {
		return nil
	}
	if reflect.ValueOf(socket).Kind() != reflect.Pointer {
		socket = nil
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	idle := c.bySocket[socket]
	if idle == nil && wasIdle {
		idle = c.add(socket)
	}
	if idle != nil {
		idle.calls++
	}
	return idle
}

func (c *IdleConnections) add(socket net.Conn) *IdleConnection {
	idle := &IdleConnection{among: c, socket: socket}
	if c.bySocket == nil {
		c.bySocket = map[net.Conn]*IdleConnection{}
	}
	if socket != nil {
		c.bySocket[socket] = idle
		c.count.Add(1)
	}
	return idle
}

// MayBeDead returns whether the connection has not answered since it was idle.
func (i *IdleConnection) MayBeDead() bool {
	return i != nil && !i.hasAnswered.Load()
}

// Answer notes the first byte of a response. The call need not leave then.
func (i *IdleConnection) Answer() {
	if i != nil {
		i.hasAnswered.Store(true)
		i.forgetIfSettled()
	}
}

// Leave is for a call that has had no answer. The connection stays known until net/http would call it idle again,
// because the next call of its burst may be about to join.
func (i *IdleConnection) Leave() {
	if i == nil {
		return
	}
	i.among.mutex.Lock()
	defer i.among.mutex.Unlock()
	if i.calls--; i.calls == 0 {
		i.left = time.Now()
		time.AfterFunc(idleMin, i.forgetIfSettled)
	}
}

func (i *IdleConnection) forgetIfSettled() {
	c := i.among
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.bySocket[i.socket] == i && (i.hasAnswered.Load() || i.calls == 0 && time.Since(i.left) >= idleMin) {
		delete(c.bySocket, i.socket)
		c.count.Add(-1)
	}
}
