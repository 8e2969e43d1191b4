// Package virtual runs tests of logic in virtual time, on a network in memory. It does not import the library, so that
// the library's internal tests can use it too.
package virtual

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"example.com/breakerd/internal/balance"
	"example.com/breakerd/internal/base"
)

// lingering is how long a goroutine may outlast its test.
const lingering = 20 * time.Second

// SocketPrefix begins the path of an agent's socket in memory.
const SocketPrefix = "memory:"

var current atomic.Pointer[network]

func init() {
	balance.StandIn = Dial
	base.DialAgent = func(kind, path string) (net.Conn, error) {
		if strings.HasPrefix(path, SocketPrefix) {
			return Dial(context.Background(), kind, path)
		}
		return net.Dial(kind, path)
	}
}

// Run runs a test in a bubble of [synctest], and panics if it leaves a goroutine behind. The test must not be parallel.
// It must report each permit of a real client, because the garbage collector would report it from outside the bubble.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	defer current.Store(nil)
	present := time.Now()
	synctest.Test(t, func(t *testing.T) {
		// A bubble begins in the year 2000, but the library's clock counts from the start of the process.
		time.Sleep(time.Until(present))
		current.Store(&network{listeners: map[string]*listener{}})
		t.Cleanup(func() { time.Sleep(lingering) })
		test(t)
	})
}

// IsRunning returns whether the current test is inside [Run].
func IsRunning() bool {
	return current.Load() != nil
}
