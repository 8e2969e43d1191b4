package breakerd

import (
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

func TestOnlyStalledOrSlowTransfersAreTheServicesFault(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const s = time.Second
		for name, row := range map[string]struct {
			wait, longestWait, service, caller time.Duration
			ifCancelled, atDeadline            bool
		}{
			"no data":       {s / 10, 0, 0, 60 * s, true, true},
			"stalled later": {2 * s, s / 10, 60 * s, 0, true, true},
			"steady gaps":   {4 * s, 5 * s, 60 * s, 0, false, true},
			"slow caller":   {s, 5 * s, 10 * s, 60 * s, false, false},
		} {
			p := pace{isWaiting: true, since: now() - row.wait, service: row.service, caller: row.caller, longestWait: row.longestWait}
			if p.blamesService(Abandoned) != row.ifCancelled || p.blamesService(Timeout) != row.atDeadline {
				t.Error(name)
			}
		}
	})
}
