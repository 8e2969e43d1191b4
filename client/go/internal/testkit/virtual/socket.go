package virtual

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// socket is one end of a connection. Unlike with [net.Pipe], a write never blocks. Writers hold mutexes, and virtual time
// stands still while a goroutine waits for one.
type socket struct {
	address net.Addr
	peer    *socket

	changed  *sync.Cond // Both ends share it, and its mutex guards the rest.
	received bytes.Buffer
	deadline time.Time
	isClosed bool
}

func newSockets(nearAddress, farAddress net.Addr) (near, far *socket) {
	near = &socket{address: nearAddress, changed: sync.NewCond(new(sync.Mutex))}
	near.peer = &socket{address: farAddress, changed: near.changed, peer: near}
	return near, near.peer
}

func (s *socket) LocalAddr() net.Addr                  { return s.address }
func (s *socket) RemoteAddr() net.Addr                 { return s.peer.address }
func (s *socket) SetDeadline(deadline time.Time) error { return s.SetReadDeadline(deadline) }
func (*socket) SetWriteDeadline(time.Time) error       { return nil }

func (s *socket) SetReadDeadline(deadline time.Time) error {
	if s.change(func() { s.deadline = deadline }); time.Until(deadline) > 0 {
		time.AfterFunc(time.Until(deadline), func() { s.change(func() {}) })
	}
	return nil
}

func (s *socket) Read(buffer []byte) (int, error) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	for ; ; s.changed.Wait() {
		switch {
		case s.isClosed:
			return 0, s.failure("read", net.ErrClosed)
		case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
			return 0, s.failure("read", os.ErrDeadlineExceeded)
		case s.received.Len() > 0:
			return s.received.Read(buffer)
		case s.peer.isClosed:
			return 0, io.EOF
		}
	}
}

// Write succeeds although the peer has closed, as with TCP before the reset arrives.
func (s *socket) Write(data []byte) (written int, err error) {
	s.change(func() {
		if s.isClosed {
			err = s.failure("write", net.ErrClosed)
		} else {
			written, err = s.peer.received.Write(data)
		}
	})
	return written, err
}

func (s *socket) Close() error {
	s.change(func() { s.isClosed = true })
	return nil
}

func (s *socket) change(apply func()) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	apply()
	s.changed.Broadcast()
}

func (s *socket) failure(operation string, err error) error {
	return &net.OpError{Op: operation, Net: s.address.Network(), Source: s.address, Addr: s.peer.address, Err: err}
}
