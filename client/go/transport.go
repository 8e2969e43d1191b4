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

// Transport is an [http.RoundTripper] that guards each request. A call ends when its body is read or closed, so a
// truncated response is a failure. A stream is a success once it is established. Once two streams of a service in turn
// have broken early, the next ones count when they end or have lasted 5 s, and an early break is a failure.
//
// A stream that stalls is a timeout once the caller gives up in a read, and is in flight until then. That applies before
// its first data if the service's recent streams have sent theirs within 5 s, and afterwards if they usually end by
// themselves. Such a service's streams count when they end or have lasted 5 s, and its quiet subscriptions need a name of
// their own. To count error events, put the request and its reading into [Do] for the same service.
//
// A quiet stream or an unread body does not delay recovery. A body that is not read for a second returns its slot of
// max_concurrent. A failed upload source, a cancellation while data flows and a late Close do not count against the
// service, and the latency leaves out the caller's time. The policy's timeout limits the wait for the response, and
// then each single read of a body that is not a stream.
//
// A redirect within a service continues the call, which counts by its last response. Any other redirect is a success.
// So is one that is not followed within 50 ms of its body's end. During a recovery, the next call waits for that.
//
// A timeout during the name lookup is a failure of this host. Under [Do] alone and in gRPC, it is the service's
// timeout.
//
// A reset or close before the response is not counted if the connection was idle for a second. Nor is the wait for one of
// [http.Transport.MaxConnsPerHost] of Base, unless the service is silent: a timeout there then has the kind "pool_timeout".
// A call that times out after a longer time in that queue than with the service is abandoned. Fallbacks and retries still apply.
type Transport struct {
	// Client decides the calls. It is required. To let requests wait, pass the result of [Client.WithWait].
	Client *Client
	// Base sends the requests. The default is [http.DefaultTransport].
	Base http.RoundTripper
	// Name returns the service of a request. The default is the [HostName] of its URL.
	Name func(*http.Request) string
	// Balance moves calls away from sick instances. A connection is retired after a failure, a 429, a timeout or the
	// cancellation of a hanging call, and at an age of about a minute. Its calls in flight continue. A name that fails
	// everywhere has ten connections retired, and then three a second.
	//
	// If a name has several addresses, new connections follow their weights, as in [Choose], and those to an outlier are
	// retired. If an address refuses, or is late in its handshakes, another is tried. That needs a Base
	// that is an [*http.Transport] without a dialer, or with that of [http.DefaultTransport]. Any other Base only has its
	// connections retired, and the client logs that once.
	//
	// With HTTP/2, calls that overlap use up to six connections, within [http.Transport.MaxConnsPerHost].
	//
	// An [*http.Transport] is cloned, so configure it before the first request, and close idle connections through this
	// Transport. With any other Base, or one with its own TLSNextProto or a protocol registered for HTTP, a retired HTTP/2
	// connection gets a last call. A request through a proxy is only guarded.
	Balance bool
	// Repeatable gives a request a second attempt as [Service.Repeatable] describes, and implies Balance. It applies to GET,
	// HEAD and OPTIONS without a body, and to those that [WithRepeatable] marks. An upgrade is never repeated, a request that
	// accepts a stream is never late, and nothing is repeated once the response is returned.
	//
	// The second attempt uses another connection if Base is cloned, and another address if those are chosen. Any other Base
	// may give it the same HTTP/2 connection. There is none while the calls to the host reach
	// [http.Transport.MaxConnsPerHost]. The hooks of httptrace run for both attempts, also concurrently.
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

// CloseIdleConnections closes those of the base transport.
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
