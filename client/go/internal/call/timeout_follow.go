package call

import (
	"context"
	"runtime"
	"unsafe"
	"weak"
)

// followWhileInUse closes done when the parent ends. A parent may last as long as the process, so it must not keep an
// entry for each call. A goroutine that waits for done may hold nothing else, so the entry lasts as long as the channel.
func (c *TimeoutContext) followWhileInUse() {
	// A channel is a pointer to the heap, but weak.Make does not accept its type.
	channel := *(**byte)(unsafe.Pointer(&c.done))
	reference := weak.Make(channel)
	stop := context.AfterFunc(c.parent, func() {
		if channel := reference.Value(); channel != nil {
			close(*(*chan struct{})(unsafe.Pointer(&channel)))
		}
	})
	runtime.AddCleanup(channel, func(stop func() bool) { stop() }, stop)
}
