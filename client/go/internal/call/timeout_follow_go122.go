//go:build !go1.24

package call

import (
	"context"
	"runtime"
)

// followWhileInUse closes done when the parent ends. Without weak pointers, that holds while the context is reachable.
func (c *TimeoutContext) followWhileInUse() {
	done := c.done
	stop := context.AfterFunc(c.parent, func() { close(done) })
	c.timer, c.unfollow = nil, nil // They refer to c, and a cycle is never finalized.
	runtime.SetFinalizer(c, func(*TimeoutContext) { stop() })
}
