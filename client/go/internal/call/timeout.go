package call

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"example.com/breakerd/internal/base"
)

// TimeoutContext has a deadline that is lifted when the call returns. From then on it behaves as its parent, because
// rows, transactions and bodies live as long as their context. The standard contexts can only be released by cancelling them.
type TimeoutContext struct {
	parent   context.Context
	deadline time.Time
	timer    *time.Timer
	expiry   context.Context // Ends by an interruption only.
	expire   context.CancelCauseFunc

	mutex         sync.Mutex
	showsDeadline bool
	isLifted      bool
	err           error
	done          chan struct{} // Created on demand.
	unfollow      func() bool   // Stops the parent from closing done.
}

func WithTimeout(parent context.Context, timeout time.Duration, showsDeadline bool) *TimeoutContext {
	c := WithoutTimer(parent)
	c.deadline, c.showsDeadline = time.Now().Add(timeout), showsDeadline
	c.timer = time.AfterFunc(timeout, func() { c.Interrupt(context.DeadlineExceeded) })
	return c
}

// WithoutTimer returns a context that its owner must either interrupt or lift.
func WithoutTimer(parent context.Context) *TimeoutContext {
	expiry, expire := context.WithCancelCause(context.WithoutCancel(parent))
	return &TimeoutContext{parent: parent, expiry: expiry, expire: expire}
}

// Interrupt ends the context, unless it is lifted.
func (c *TimeoutContext) Interrupt(err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.refresh(); c.err == nil && !c.isLifted {
		c.expire(err)
		c.end(err)
	}
}

// Lift removes the deadline, unless it has passed.
func (c *TimeoutContext) Lift() {
	base.SetTimer(c.timer, false, 0)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.showsDeadline = false
	if c.refresh(); c.err != nil {
		return
	}
	c.isLifted = true
	if c.done != nil && c.parent.Done() != nil {
		c.unfollow()
		c.followWhileInUse()
	}
}

// refresh ends the context if its parent has ended. The caller holds the mutex, as for end.
func (c *TimeoutContext) refresh() {
	if err := c.parent.Err(); err != nil && c.err == nil {
		c.end(err)
	}
}

func (c *TimeoutContext) end(err error) {
	if c.err = err; c.done != nil && !c.isLifted {
		c.unfollow()
		close(c.done)
	}
}

func (c *TimeoutContext) Deadline() (time.Time, bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.showsDeadline {
		return c.parent.Deadline()
	}
	return c.deadline, true
}

func (c *TimeoutContext) Done() <-chan struct{} {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	switch c.refresh(); {
	case c.isLifted:
		return c.parent.Done()
	case c.done == nil && c.err != nil:
		c.done = make(chan struct{})
		close(c.done)
	case c.done == nil:
		c.done, c.unfollow = make(chan struct{}), context.AfterFunc(c.parent, func() { _ = c.Err() })
	}
	return c.done
}

func (c *TimeoutContext) Err() error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.refresh()
	return c.err
}

// Value also provides the cause, which [context.Cause] looks up as a value.
func (c *TimeoutContext) Value(key any) any {
	if c.expiry.Err() != nil {
		return c.expiry.Value(key)
	}
	return c.parent.Value(key)
}

// AfterFunc lets a derived context follow this one without a goroutine.
func (c *TimeoutContext) AfterFunc(run func()) (stop func() bool) {
	var isTaken atomic.Bool
	runOnce := func() {
		if !isTaken.Swap(true) {
			run()
		}
	}
	stopParent := context.AfterFunc(c.parent, runOnce)
	stopExpiry := context.AfterFunc(c.expiry, func() { stopParent(); runOnce() })
	return func() bool {
		stopParent()
		stopExpiry()
		return !isTaken.Swap(true)
	}
}
