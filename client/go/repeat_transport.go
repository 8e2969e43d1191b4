package breakerd

// The attempts of a repeatable HTTP request.

import (
	"context"
	"net/http"
	"slices"
)

type repeatableKey struct{}

// WithRepeatable returns a context that tells a [Transport] with Repeatable whether it may repeat a request, whatever
// the request's method. A request with a body is repeated only if it has [http.Request.GetBody]. The setting does not
// affect [Choose].
func WithRepeatable(ctx context.Context, isRepeatable bool) context.Context {
	return context.WithValue(ctx, repeatableKey{}, isRepeatable)
}

var readMethods = []string{"", http.MethodGet, http.MethodHead, http.MethodOptions}

func mayRepeat(request *http.Request) bool {
	isUpgrade := request.Header.Get("Upgrade") != "" || request.Method == http.MethodConnect
	if isUpgrade || !isHTTP(request.URL) || isInAttempt(request.Context()) {
		return false
	}
	if isRepeatable, isMarked := request.Context().Value(repeatableKey{}).(bool); isMarked {
		return isRepeatable && (!hasBody(request) || request.GetBody != nil)
	}
	return !hasBody(request) && slices.Contains(readMethods, request.Method)
}

func hasBody(request *http.Request) bool {
	return request.Body != nil && request.Body != http.NoBody
}

type requestRepeater struct {
	transport *Transport
	request   *http.Request
	first     *balancedCall
	detour    *detour // Nil until a second attempt has a place.
}

func repeatRequest(t *Transport, service *Service, request *http.Request, permit *permitState) (*http.Response, error) {
	r := &requestRepeater{transport: t, request: request}
	first := r.attemptWith(permit)
	r.first = first.balanced
	return repeat(request.Context(), service, first, repeater[*http.Response]{r.findPlace, r.attemptWith})
}

func (r *requestRepeater) findPlace(isLate bool) (*choice, bool) {
	if isLate && isStreamType(r.request.Header.Get("Accept")) || r.isPoolFull() {
		return nil, false
	}
	r.detour = r.first.findDetour()
	return nil, r.detour != nil
}

func (r *requestRepeater) isPoolFull() bool {
	base, _ := r.transport.base().(*http.Transport)
	r.first.balancer.mutex.Lock()
	defer r.first.balancer.mutex.Unlock()
	return base != nil && base.MaxConnsPerHost > 0 && r.first.origin.calls >= base.MaxConnsPerHost
}

func (r *requestRepeater) attemptWith(permit *permitState) *attempt[*http.Response] {
	// The caller may change its request while a loser is still running.
	request, base := r.request.Clone(r.request.Context()), r.transport.base()
	if r.detour != nil && hasBody(request) {
		var err error
		if request.Body, err = request.GetBody(); err != nil {
			return nil
		}
	}
	balanced := permit.service.agent.balancing().begin(r.transport, request, permit)
	if r.detour != nil {
		balanced.detour, balanced.sender = r.detour, balanced.sender.spareFor(r.detour.to)
	}
	call := func(ctx context.Context, outcome *ended) (*http.Response, error) {
		e := &exchange{request: request, permit: permit, balanced: balanced, outcome: outcome}
		response, err := e.send(ctx, base)
		if response != nil && err == nil {
			if outcome.Outcome = OutcomeOfStatus(response.StatusCode, response.Header); response.Request == request {
				response.Request = r.request
			}
		}
		return response, err
	}
	// The permit of a redirect has the context of an earlier request.
	parent := context.WithValue(request.Context(), permitKey{}, permit)
	return &attempt[*http.Response]{permit: permit, parent: parent, call: call, balanced: balanced}
}
