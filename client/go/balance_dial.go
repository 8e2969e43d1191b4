package breakerd

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"example.com/breakerd/internal/balance"
)

// addressDialer connects to one of a name's addresses. It includes the TLS handshake, because a frozen process accepts TCP.
type addressDialer struct {
	dial    balance.DialFunc
	secured *http.Transport // Has the TLS settings. Nil for plain HTTP.
}

type balancedCallKey struct{}

// prepareDial keeps the deadline, which net/http hides from a dialer, and takes over a hook that it would run too late.
func (c *balancedCall) prepareDial(ctx context.Context) {
	if c.sender.dial == nil {
		return
	}
	trace := httptrace.ContextClientTrace(ctx)
	c.handshakeStart, trace.TLSHandshakeStart = trace.TLSHandshakeStart, nil
	if timeout := c.permit.terms.timeout; timeout > 0 && !endsWithin(ctx, timeout) {
		c.deadline = now() + timeout
	} else if deadline, ok := ctx.Deadline(); ok {
		c.deadline = deadline.Sub(epoch)
	}
}

func (d addressDialer) connect(ctx context.Context, network, target string) (net.Conn, error) {
	call, trace := ctx.Value(balancedCallKey{}).(*balancedCall), httptrace.ContextClientTrace(ctx)
	if call.opening != nil {
		// net/http lets a dial outlast its request.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, laneTimeout)
		defer cancel()
	}
	host, port, err := net.SplitHostPort(target)
	addresses := call.takeFirstAnswer()
	if err == nil && addresses == nil {
		addresses, err = resolve(ctx, host, port)
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if call.yieldsToTest(ctx, addresses) {
		return nil, errTestIsDue
	}
	var start sync.Once
	var handshakes atomic.Int32
	hasStarted := false
	socket, err := raceAddresses(ctx, call, addresses, &handshakes, func(ctx context.Context, address string) (net.Conn, error) {
		socket, err := d.dial(ctx, network, address)
		if err != nil || d.secured == nil {
			return socket, err
		}
		start.Do(func() {
			if hasStarted = true; call.handshakeStart != nil {
				call.handshakeStart()
			}
		})
		handshakes.Add(1)
		defer handshakes.Add(-1)
		return d.handshake(ctx, tls.Client(socket, d.configFor(host, call.request)))
	})
	start.Do(func() {}) // An attempt that has lost must not run the hook later.
	if err != nil && hasStarted && trace.TLSHandshakeDone != nil {
		trace.TLSHandshakeDone(tls.ConnectionState{}, err)
	}
	return socket, err
}

// configFor follows net/http, which also keeps a WebSocket on HTTP/1.
func (d addressDialer) configFor(host string, request *http.Request) *tls.Config {
	config := cmp.Or(d.secured.TLSClientConfig.Clone(), &tls.Config{})
	config.ServerName = cmp.Or(config.ServerName, host)
	tokens := strings.Fields(strings.ReplaceAll(strings.ToLower(request.Header.Get("Connection")), ",", " "))
	if slices.Contains(tokens, "upgrade") && strings.EqualFold(request.Header.Get("Upgrade"), "websocket") {
		config.NextProtos = nil
	}
	return config
}

func (d addressDialer) handshake(ctx context.Context, socket *tls.Conn) (net.Conn, error) {
	if timeout := d.secured.TLSHandshakeTimeout; timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, handshakeTimeoutError{})
		defer cancel()
	}
	if err := socket.HandshakeContext(ctx); err != nil {
		_ = socket.NetConn().Close()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return socket, nil
}

// handshakeTimeoutError matches the unexported error of net/http.
type handshakeTimeoutError struct{}

func (handshakeTimeoutError) Error() string   { return "net/http: TLS handshake timeout" }
func (handshakeTimeoutError) Timeout() bool   { return true }
func (handshakeTimeoutError) Temporary() bool { return true }

// resolve returns at least one address with its port, or an error.
func resolve(ctx context.Context, host, port string) (addresses []string, err error) {
	if host == "" {
		return []string{net.JoinHostPort(host, port)}, nil
	}
	trace := httptrace.ContextClientTrace(ctx)
	hooks := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{DNSStart: trace.DNSStart, DNSDone: trace.DNSDone})
	answer, err := net.DefaultResolver.LookupIPAddr(lookupContext{ctx, hooks}, host)
	for _, ip := range answer {
		if address := net.JoinHostPort(ip.String(), port); !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if err == nil && len(addresses) == 0 {
		err = &net.AddrError{Err: "no suitable address found", Addr: host}
	}
	return addresses, err
}

// lookupContext hides the connections to name servers from a trace, as [net.Dialer] does.
type lookupContext struct {
	context.Context
	hooks context.Context
}

func (c lookupContext) Value(key any) any {
	if value := c.hooks.Value(key); value != nil {
		return value
	}
	return c.Context.Value(key)
}
