package breakerd

import (
	"cmp"
	"context"
	"errors"
	"mime"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"syscall"
)

// Transport is an [http.RoundTripper] that guards each request. A call ends when its response body has been read or
// closed, so a truncated response is a failure.
//
// These do not count against the service: an error in reading the request's body, a cancellation while data is flowing,
// and a late Close of the response body. The latency excludes the time in which the call waits for the caller. The
// policy's timeout limits the wait for the response, and then each single read of a body that is not a stream.
//
// A call whose body is not read for a second frees its slot of max_concurrent. Neither an unread body nor a quiet
// stream delays the recovery of a service.
//
// # Streams
//
// A stream normally counts as a success once it is established. After two consecutive streams of a service have broken
// within 5 s, further ones are counted only when they end or have lasted 5 s, and such an early break is a failure.
//
// A stream stalls if a read waits unusually long for data. It then counts as in flight, and as a timeout once the
// caller gives up that read. A stream can stall before its first data only if the service's recent streams have sent
// their first data within 5 s. It can stall afterwards only if the service's streams usually end by themselves. Streams
// that can stall are counted when they end or have lasted 5 s. If such a service also has quiet subscriptions, give
// them a service name of their own.
//
// To count the error events in a stream, send the request and read the stream inside [Do] for the same service.
//
// # Redirects
//
// A redirect within a service continues the same call, whose outcome is that of its last response. A redirect to
// another service is a success, and so is a redirect that is not followed within 50 ms of the end of its body. While
// the service is recovering, the next call waits until it is known whether the redirect is followed.
//
// # Connections
//
// A timeout during the name lookup is a failure on this host only. Under [Do] without a Transport, and in gRPC, it
// counts as a timeout of the service.
//
// A reset or close before the response is not counted if the connection had been idle for a second.
//
// If Base has an [http.Transport.MaxConnsPerHost], requests can queue for a connection. That wait does not count
// against the service, unless the service has stopped answering. In that case, a timeout in the queue counts with the
// kind "pool_timeout". A call that times out after it has left the queue counts as abandoned if it spent more time in
// the queue than with the service. If Base is a wrapper, the queue is hidden, and the wait counts as the service's.
//
// Fallbacks and retries still treat these uncounted errors as failures.
type Transport struct {
	// Client decides the calls. It is required. To let requests wait, pass the result of [Client.WithWait].
	Client *Client
	// Base sends the requests. The default is [http.DefaultTransport].
	Base http.RoundTripper
	// Name returns the service of a request. The default is the [HostName] of its URL.
	Name func(*http.Request) string
	// Balance moves calls away from sick instances by retiring connections. A retired connection gets no new calls, but
	// its calls in flight continue. A connection is retired after a failure, a 429, a timeout or the cancellation of a
	// hanging call, and at an age of about a minute. If a host name fails on all connections, ten are retired at once,
	// and then three a second.
	//
	// If a host name has several addresses, each new connection goes to one of them by weight, as in [Choose], and
	// connections to an outlier are retired. If an address refuses the connection or is late in its handshakes, another
	// address is tried. The choice of addresses needs a Base that is an [*http.Transport] without a dialer, or with the
	// dialer of [http.DefaultTransport]. With any other Base, connections are only retired, and the client logs that
	// once.
	//
	// With HTTP/2, concurrent calls are spread over up to six connections, within [http.Transport.MaxConnsPerHost].
	//
	// A Base that is an [*http.Transport] is cloned, so configure it before the first request, and close idle
	// connections through this Transport. With any other Base, or one that has its own TLSNextProto or a protocol
	// registered for HTTP, a retired HTTP/2 connection gets one last call. A request through a proxy is guarded, but
	// not balanced.
	//
	// If Base is a wrapper, give it an [*http.Transport] that nothing else uses. Otherwise, a request that bypasses
	// Balance can fail if it takes a connection just as that is retired.
	//
	// A retired HTTP/2 connection that is finishing its calls does not count towards MaxConnsPerHost.
	Balance bool
	// Repeatable gives a request a second attempt as [Service.Repeatable] describes, and implies Balance. It applies to
	// GET, HEAD and OPTIONS requests without a body, and to requests that [WithRepeatable] marks. An upgrade is never
	// repeated. A request that accepts a stream is repeated only after a failure, and not for being late. No request is
	// repeated once its response has been returned.
	//
	// The second attempt uses another connection if Base is cloned, and another address if Balance chooses the
	// addresses. Any other Base may send it on the same HTTP/2 connection. No second attempt is made while the calls to
	// the host have reached [http.Transport.MaxConnsPerHost]. The hooks of httptrace run for both attempts, possibly at
	// the same time. [http.Transport.ResponseHeaderTimeout] applies to each attempt, so set a deadline for the whole call.
	//
	// If Base is cloned, second attempts keep their own connections, which do not count towards MaxConnsPerHost. With a
	// wrapper as Base, a second attempt may wait in the same pool as the first.
	Repeatable bool
}

// HostName returns a URL's host in lower case, with its port unless that is the scheme's default.
func HostName(address *url.URL) string {
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[address.Scheme]
	return cmp.Or(strings.TrimSuffix(strings.ToLower(address.Host), defaultPort), "localhost")
}

// RoundTrip sends the request unless its service's breaker rejects it. A rejection is a [*RejectedError], which wraps
// the [*net.OpError] of a refused connection.
func (t *Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL == nil {
		return t.base().RoundTrip(request)
	}
	service, permit, ctx, err := t.admit(request)
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close()
		}
		return nil, err
	}
	if t.Repeatable && mayRepeat(request) {
		return repeatRequest(t, service, request, permit)
	}
	e := &exchange{request: request, permit: permit}
	if t.balances() {
		e.balanced = t.Client.agent.balancing().begin(t, request, permit)
	}
	return e.send(ctx, t.base())
}

// admit returns the service, permit and context of a request. One that follows a redirect within a service continues its call.
func (t *Transport) admit(request *http.Request) (*Service, *permitState, context.Context, error) {
	if t.Client == nil {
		return nil, nil, nil, WithOutcome(errors.New("breakerd: Transport.Client is nil"), Outcome{Result: Cancelled})
	}
	service := t.service(request)
	if permit := service.agent.openRedirects().resume(request.Response, service.name); permit != nil {
		return service, permit, context.WithValue(request.Context(), permitKey{}, permit), nil
	}
	permit, err := service.admit(request.Context(), nil)
	if rejection, ok := err.(*RejectedError); ok {
		refused := *rejection // A listener may still use the original.
		refused.cause = &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		return nil, nil, nil, &refused
	} else if err != nil {
		return nil, nil, nil, err
	}
	return service, permit, permit.context(), nil
}

func (t *Transport) service(request *http.Request) *Service {
	if t.Name != nil {
		return t.Client.ServiceNamedBy(func() string { return t.Name(request) }, HostName(request.URL))
	}
	return t.Client.Service(HostName(request.URL))
}

// CloseIdleConnections closes the idle connections of the base transport.
func (t *Transport) CloseIdleConnections() {
	(&http.Client{Transport: t.base()}).CloseIdleConnections()
	if t.balances() && t.Client != nil {
		t.Client.agent.balancing().senderOf(t).closeIdleConnections()
	}
}

func (t *Transport) balances() bool {
	return t.Balance || t.Repeatable
}

func (t *Transport) base() http.RoundTripper {
	if t.Base == nil {
		return http.DefaultTransport
	}
	return t.Base
}

func isStream(response *http.Response) bool {
	return response.StatusCode == http.StatusSwitchingProtocols || isStreamType(response.Header.Get("Content-Type"))
}

func isStreamType(header string) bool {
	mediaType, _, _ := mime.ParseMediaType(header)
	return mediaType == "text/event-stream" || mediaType == "application/x-ndjson" || mediaType == "multipart/x-mixed-replace"
}
