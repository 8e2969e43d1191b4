package breakerd

import (
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
)

// innerDeadline records whether a call has derived a deadline from its context. lib/pq returns the same error for a
// deadline as for a cancellation, and a guard cannot see a derived context. But [context.WithDeadline] asks the parent
// for its deadline.
type innerDeadline struct {
	isSet atomic.Bool
}

// observe is called by the Deadline method of a call's context.
func (d *innerDeadline) observe() {
	if d.isSet.Load() {
		return
	}
	var callers [12]uintptr
	frames, isDeriving := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])]), false
	for {
		frame, _ := frames.Next()
		switch name := frame.Function; {
		case strings.HasPrefix(name, "context.With"):
			isDeriving = true
		case !strings.HasSuffix(name, ".Deadline"):
			// The driver's own deadline limits only the attempt to connect.
			if isDeriving && !strings.HasPrefix(name, "net.") && !strings.HasPrefix(name, "github.com/lib/pq.") {
				d.isSet.Store(true)
			}
			return
		}
	}
}

// explains returns whether the deadline is the likely cause of an abandoned query.
func (d *innerDeadline) explains(err error) bool {
	defer ignorePanic()
	return d.isSet.Load() && slices.ContainsFunc(causes(err), func(cause error) bool { return sqlStateOf(cause) == "57014" })
}
