// Package scope records which services have answered a request, so that the agent can let that request finish.
// It also counts the calls of each request for the pool.
package scope

import (
	"context"
	"reflect"
	"strings"
	"sync"
	"time"
)

const (
	namesMax, levelsMax = 256, 4
	// The calls to a service that may continue a request, and for how long, from its first answer.
	callsMax, durationMax = 50, 30 * time.Second
)

type contextKey struct{}

// scope is one request.
type scope struct {
	done    <-chan struct{}
	request any // Nil unless a server has opened the scope.

	mutex   sync.Mutex
	records map[key]*record
	counts  *countTable // Nil until a pool counts one of its calls.
}

type key struct {
	client any
	name   string
}

// record has the answers of a name and its descendants.
type record struct {
	first, latest time.Duration
	calls         int // Those that have continued the request. Only a first segment counts them.
}

// Open returns a context with a scope that ends with ctx, unless ctx already has a live one.
func Open(ctx context.Context) context.Context {
	if liveIn(ctx) != nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, &scope{done: ctx.Done()})
}

// Serve returns a context with a scope that lasts until end is called. It joins only a scope of the same request, which
// a comparable value identifies.
func Serve(ctx context.Context, request any) (scoped context.Context, end func()) {
	if s := liveIn(ctx); s != nil && request != nil && reflect.ValueOf(request).Comparable() && s.request == request {
		return ctx, func() {}
	}
	done := make(chan struct{})
	return context.WithValue(ctx, contextKey{}, &scope{done: done, request: request}), func() { close(done) }
}

func liveIn(ctx context.Context) *scope {
	if s, ok := ctx.Value(contextKey{}).(*scope); ok && s.isLive() {
		return s
	}
	return nil
}

func (s *scope) isLive() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

// Call is a guarded call in a scope.
type Call struct {
	scope  *scope
	client any
	until  time.Duration // How long it continues the request. Zero if it does not.
}

// Begin counts a call, and returns nil without a live scope. If an outer guard has begun the same call, pass its result
// as shared, so that the call counts once.
func Begin(ctx context.Context, client any, name string, shared *Call) *Call {
	s := liveIn(ctx)
	if s == nil {
		return nil
	}
	if shared != nil && shared.scope == s && shared.until != 0 {
		return shared
	}
	c := &Call{scope: s, client: client}
	service, _, _ := strings.Cut(name, "/")
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if r := s.records[key{client, service}]; r != nil && r.calls < callsMax {
		r.calls++
		c.until = r.first + durationMax
	}
	return c
}

// Answered records an answer for a name and its ancestors. Times are positive readings of a monotonic clock.
func (c *Call) Answered(name string, now time.Duration) {
	s := c.scope
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.records == nil {
		s.records = map[key]*record{}
	}
	eachPrefix(name, func(prefix string) {
		if r := s.records[key{c.client, prefix}]; r != nil {
			r.latest = max(r.latest, now)
		} else if len(s.records) < namesMax {
			s.records[key{c.client, prefix}] = &record{first: now, latest: now}
		}
	})
}

// Progress describes the longest prefix of a name that has answered a request.
type Progress struct {
	Levels int           // Its segments. Zero if the call does not continue a request.
	Ago    time.Duration // Since its latest answer.
}

// Progress returns how far the request has come with this name.
func (c *Call) Progress(name string, now time.Duration) (progress Progress) {
	if now > c.until || !c.scope.isLive() {
		return progress
	}
	c.scope.mutex.Lock()
	defer c.scope.mutex.Unlock()
	eachPrefix(name, func(prefix string) {
		if r := c.scope.records[key{c.client, prefix}]; r != nil {
			progress = Progress{progress.Levels + 1, max(now-r.latest, 0)}
		}
	})
	return progress
}

// eachPrefix visits the ancestors of a name from the top, and then the name.
func eachPrefix(name string, visit func(string)) {
	for end, levels := 0, 0; end <= len(name) && levels < levelsMax; end++ {
		if end == len(name) || name[end] == '/' {
			visit(name[:end])
			levels++
		}
	}
}
