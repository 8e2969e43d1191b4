package breakerd

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// Event is a rejected call, or a change of a breaker from one known state to another.
type Event struct {
	// Service is the name of the service, as this process calls it.
	Service string
	// From and To are the states before and after a change. They are empty for a rejection.
	From, To State
	// Rejection is the error of the rejected call. It is nil for a state change.
	Rejection *RejectedError
}

// Listen adds a listener for rejections and state changes, and returns a function that removes it. A rejection is
// delivered in the goroutine of the rejected call, with that call's context. State changes of the services in use are
// delivered in order, in another goroutine. If a listener panics, the panic is logged and has no other effect.
//
// A listener must be safe for concurrent use. A service whose breaker is closed counts as in use for an hour after its
// last use.
func (c *Client) Listen(receive func(context.Context, Event)) (remove func()) {
	all, added := c.agent.events(), &listener{receive: receive, warn: c.agent.warn}
	all.mutex.Lock()
	defer all.mutex.Unlock()
	all.replace(append(slices.Clone(all.current()), added))
	return func() {
		all.mutex.Lock()
		defer all.mutex.Unlock()
		added.isRemoved.Store(true)
		all.replace(slices.DeleteFunc(slices.Clone(all.current()), func(other *listener) bool { return other == added }))
	}
}

// listeners delivers events, so that a listener affects neither a call nor the connection.
type listeners struct {
	mutex      sync.Mutex // Orders the changes of the list.
	list       atomic.Pointer[[]*listener]
	rejections atomic.Int64 // Those that are being delivered.
}

type listener struct {
	receive   func(context.Context, Event)
	warn      func(string, ...any)
	isRemoved atomic.Bool

	mutex      sync.Mutex
	queue      []Event
	isDraining bool
}

func (all *listeners) current() []*listener {
	if list := all.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (all *listeners) replace(list []*listener) {
	all.list.Store(&list)
}

// enqueue never waits for a listener. One that is behind by a change of every service loses the oldest.
func (all *listeners) enqueue(change Event) {
	for _, l := range all.current() {
		l.mutex.Lock()
		l.queue = append(l.queue[max(len(l.queue)+1-servicesMax, 0):], change)
		if !l.isDraining {
			l.isDraining = true
			go l.drain()
		}
		l.mutex.Unlock()
	}
}

// rejected leaves out the rejection of a listener's own call, because that would overflow the stack.
//
//go:noinline
func (all *listeners) rejected(ctx context.Context, service string, rejection *RejectedError) {
	if len(all.current()) == 0 {
		return
	}
	defer all.rejections.Add(-1)
	if all.rejections.Add(1) > 1 && isReentered() {
		return
	}
	// A listener's own calls must not borrow the permit of a guard around the rejected call.
	ctx = context.WithValue(ctx, permitKey{}, nil)
	for _, l := range all.current() {
		own := *rejection
		l.deliver(ctx, Event{Service: service, Rejection: &own})
	}
}

// isReentered returns whether the call of its caller is on the stack twice. A mark in the context would miss a listener
// that uses another one.
func isReentered() bool {
	var stack [256]uintptr
	depth := runtime.Callers(3, stack[:])
	return slices.Contains(stack[1:depth], stack[0])
}

func (l *listener) drain() {
	for {
		l.mutex.Lock()
		changes := l.queue
		l.queue, l.isDraining = nil, len(changes) > 0
		l.mutex.Unlock()
		if len(changes) == 0 {
			return
		}
		for _, change := range changes {
			l.deliver(context.Background(), change)
		}
	}
}

func (l *listener) deliver(ctx context.Context, event Event) {
	defer func() {
		if reason := recover(); reason != nil {
			l.warn("a breakerd listener panicked", "panic", reason)
		}
	}()
	if !l.isRemoved.Load() {
		l.receive(ctx, event)
	}
}
