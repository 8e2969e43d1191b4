package virtual

import (
	"context"
	"net"
	"net/http/httptrace"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// Latency is the time that a TCP connection takes to open. The library reads a duration of zero as unknown.
const Latency = time.Millisecond

// network has the listeners of one test. That of httptest has a single address, and cannot refuse a connection.
type network struct {
	mutex     sync.Mutex
	listeners map[string]*listener
	ports     uint16
}

func (n *network) withPort(address netip.AddrPort) net.Addr {
	if address.Port() == 0 {
		n.ports++
		address = netip.AddrPortFrom(address.Addr(), 1024+n.ports)
	}
	return net.TCPAddrFromAddrPort(address)
}

// Listen is like [net.Listen], for "tcp" or "unix".
func Listen(kind, address string) (net.Listener, error) {
	n := current.Load()
	n.mutex.Lock()
	defer n.mutex.Unlock()
	l := &listener{network: n, address: &net.UnixAddr{Net: kind, Name: address}}
	if l.changed.L = &n.mutex; kind == "tcp" {
		l.address = n.withPort(netip.MustParseAddrPort(address))
	}
	if n.listeners[l.address.String()] != nil {
		return nil, &net.OpError{Op: "listen", Net: kind, Addr: l.address, Err: syscall.EADDRINUSE}
	}
	n.listeners[l.address.String()] = l
	return l, nil
}

// Dial is like [net.Dialer.DialContext], but tries only a name's first address. Balance takes it for the standard dialer.
func Dial(ctx context.Context, kind, address string) (socket net.Conn, err error) {
	if kind != "tcp" {
		return current.Load().connect(kind, address)
	}
	if _, err := netip.ParseAddrPort(address); err != nil {
		host, port, _ := net.SplitHostPort(address)
		answer, err := net.DefaultResolver.LookupIPAddr(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: kind, Err: err}
		}
		address = net.JoinHostPort(answer[0].String(), port)
	}
	trace := httptrace.ContextClientTrace(ctx)
	if trace != nil && trace.ConnectStart != nil {
		trace.ConnectStart(kind, address)
	}
	if trace != nil && trace.ConnectDone != nil {
		defer func() { trace.ConnectDone(kind, address, err) }()
	}
	if time.Sleep(Latency); ctx.Err() != nil {
		return nil, &net.OpError{Op: "dial", Net: kind, Err: ctx.Err()}
	}
	return current.Load().connect(kind, address)
}

func (n *network) connect(kind, address string) (net.Conn, error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	l := n.listeners[address]
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: kind, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	near, far := newSockets(n.withPort(netip.MustParseAddrPort("127.0.0.1:0")), l.address)
	l.backlog = append(l.backlog, far)
	l.changed.Signal()
	return near, nil
}

type listener struct {
	network  *network
	address  net.Addr
	changed  sync.Cond // Has the network's mutex.
	backlog  []net.Conn
	isClosed bool
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Accept() (socket net.Conn, _ error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.backlog) == 0 {
		if l.isClosed {
			return nil, net.ErrClosed
		}
		l.changed.Wait()
	}
	socket, l.backlog = l.backlog[0], l.backlog[1:]
	return socket, nil
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if !l.isClosed {
		delete(l.network.listeners, l.address.String())
	}
	for _, socket := range l.backlog {
		_ = socket.Close()
	}
	l.backlog, l.isClosed = nil, true
	l.changed.Broadcast()
	return nil
}
