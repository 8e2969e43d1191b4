package breakerd

import (
	"context"

	"example.com/breakerd/internal/scope"
)

// WithRequest opens a request scope: all calls with the returned context belong to one request. Once a service has
// answered one of these calls, the request's later calls are allowed even while that service is recovering or
// overloaded, and new requests are rejected instead. This applies to 50 calls to each service, within 30 s of its first
// answer. An open breaker, an override, max_concurrent, rate_limit, the worker pool and the limit on hanging calls can
// still reject them.
//
// The scope ends when ctx is done, also for work under [context.WithoutCancel]. If ctx is already in a scope that has
// not ended, the calls join that scope. In a server, use [Middleware] instead.
func WithRequest(ctx context.Context) context.Context {
	return scope.Open(ctx)
}

// joinRequest follows borrow. A guard that borrows an unused grant makes the same call as its lender.
func (p *permitState) joinRequest() {
	var shared *scope.Call
	if p.grant != nil && p.pending == nil {
		shared = p.outer.own.request
	}
	p.own.request = scope.Begin(p.parent, p.service.agent, p.service.name, shared)
}

// answersItself is false if an inner guard has made the call, and so records the time of the answer. It needs the mutex.
func (p *permitState) answersItself() bool {
	return !p.isLent && !p.hasInnerFailure && p.pending == nil
}

// noteProgress records an answer, unless the agent counts it as a timeout. At the end of a call it follows the report, so
// that the agent receives that before the calls that continue from it.
func noteProgress(request *scope.Call, service *Service, terms *terms, call ended) {
	isAnswer := call.Result == Success || call.Result == Ignored
	if request != nil && isAnswer && (terms.timeout == 0 || call.took <= terms.timeout) {
		request.Answered(service.name, now())
	}
}

// progressOf is zero unless the call continues a request, and the agent can take that into account.
func (t *tally) progressOf(g *grant) scope.Progress {
	if g.request == nil || t.link.isAway.Load() {
		return scope.Progress{}
	}
	return g.request.Progress(t.name, now())
}

func (t *tally) continuesRequest(g *grant) bool {
	return t.progressOf(g).Levels > 0
}
