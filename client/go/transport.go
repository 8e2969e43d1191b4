package breakerd

import (
	"cmp"
	"context"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

// Transport is an [http.RoundTripper] that guards each request. A call ends when its body is read or closed, so a
// truncated response is a failure. A stream is a success once it is established.
type Transport struct {
	// Client decides the calls. It is required.
	Client *Client
	// Base sends the requests. The default is [http.DefaultTransport].
	Base http.RoundTripper
	// Name returns the service of a request. The default is the [HostName] of its URL.
	Name func(*http.Request) string
}

// HostName returns a URL's host in lower case, with its port unless that is the scheme's default.
func HostName(address *url.URL) string {
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[address.Scheme]
	return cmp.Or(strings.TrimSuffix(strings.ToLower(address.Host), defaultPort), "localhost")
}

// RoundTrip sends the request unless its service's breaker rejects it.
func (t *Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	name := HostName(request.URL)
	if t.Name != nil {
		name = t.Name(request)
	}
	permit, err := t.Client.Service(name).Acquire(request.Context())
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close()
		}
		return nil, err
	}
	// The timeout is a timer, not a deadline, because it must not end an established stream.
	ctx, cancel := context.WithCancelCause(permit.Context())
	stopTimer := func() bool { return false }
	if permit.Timeout() > 0 {
		stopTimer = time.AfterFunc(permit.Timeout(), func() { cancel(context.DeadlineExceeded) }).Stop
	}
	rest := &body{ctx: ctx, permit: permit, cancel: func() { stopTimer(); cancel(nil) }}
	if isStreamType(request.Header.Get("Accept")) {
		permit.ExpectStream()
	}
	response, err := t.base().RoundTrip(request.WithContext(ctx))
	if err != nil {
		defer rest.cancel()
		return nil, rest.fail(err, "connect")
	}
	outcome, isStream := OutcomeOfStatus(response.StatusCode, response.Header), isStream(response)
	if isStream {
		stopTimer()
	}
	switch {
	case isStream && outcome.Result == Success:
		permit.Established()
	case outcome.Result != Success || response.ContentLength == 0 || request.Method == http.MethodHead:
		permit.Report(outcome)
	default:
		permit.Responded()
	}
	// The body of an upgrade is also a writer, and no longer depends on the context.
	if response.StatusCode == http.StatusSwitchingProtocols || response.Body == nil {
		permit.Report(outcome)
		rest.cancel()
	} else {
		rest.ReadCloser, response.Body = response.Body, rest
		// A body that is never closed must not hold its permit for good.
		context.AfterFunc(ctx, rest.expire)
	}
	return response, nil
}

// CloseIdleConnections closes those of the base transport.
func (t *Transport) CloseIdleConnections() {
	(&http.Client{Transport: t.base()}).CloseIdleConnections()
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

// invalidRequest matches the errors with which net/http refuses to send a request. They have no types.
var invalidRequest = regexp.MustCompile(`^(net/http: invalid (header|trailer|method)|unsupported protocol scheme|http: no Host)`)

// body ends a call with its response.
type body struct {
	io.ReadCloser
	ctx       context.Context
	permit    *Permit
	cancel    func()
	isReading atomic.Bool
}

func (b *body) Read(buffer []byte) (int, error) {
	b.permit.reading()
	b.isReading.Store(true)
	defer b.isReading.Store(false)
	n, err := b.ReadCloser.Read(buffer)
	if err == io.EOF {
		b.permit.Report(Outcome{Result: Success})
	} else if err != nil {
		err = b.fail(err, "connection_closed")
	}
	return n, err
}

func (b *body) Close() error {
	b.permit.Report(Outcome{Result: Success})
	defer b.cancel()
	return b.ReadCloser.Close()
}

// expire ends the call with its context. A caller that was not waiting for the body has been served.
func (b *body) expire() {
	if b.isReading.Load() {
		_ = b.fail(b.ctx.Err(), "")
	} else {
		b.permit.Established()
	}
}

// fail reports an error of the transport, and returns the error for the caller.
func (b *body) fail(err error, kind string) error {
	// http.Client.Timeout may cancel a request just before its context's deadline is noticed.
	deadline, hasDeadline := b.ctx.Deadline()
	outcome := OutcomeOfError(err)
	switch {
	case context.Cause(b.ctx) == context.DeadlineExceeded:
		outcome, err = Outcome{Result: Timeout}, context.DeadlineExceeded
	case hasDeadline && !time.Now().Before(deadline):
		outcome = Outcome{Result: Timeout}
	case isRejection(context.Cause(b.ctx)):
		outcome = Outcome{Result: Cancelled}
	case b.ctx.Err() != nil:
		outcome = Outcome{Result: Abandoned}
	case invalidRequest.MatchString(err.Error()):
		outcome = Outcome{Result: Cancelled}
	case outcome.Result == Failure:
		outcome.Kind = kind
	}
	b.permit.Report(outcome)
	return err
}
