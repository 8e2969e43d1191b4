package breakerd

import (
	"cmp"
	"mime"
	"net/http"
	"net/url"
	"strings"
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
	if request.URL == nil {
		return t.base().RoundTrip(request)
	}
	permit, err := t.service(request).admit(request.Context())
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close()
		}
		return nil, err
	}
	return (&exchange{request: request, permit: permit}).send(t.base())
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
