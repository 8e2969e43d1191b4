package breakerd

// Tells the agent which addresses a host name has, so that it can drop those that have left.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"example.com/breakerd/internal/choose"
)

const (
	lookupRepeatedAfter = 5 * time.Second
	lookupsMax          = 256 // The host names of one service that are reported within that time.
	addressesPerLookup  = 64  // In one line.
)

type reportedLookup struct {
	addresses []string // Sorted.
	at        time.Duration
}

// reportLookup leaves out an answer that it has just reported, whatever its order.
func (t *instanceTable) reportLookup(name string, addresses []string, at time.Duration) {
	addresses = slices.Clone(addresses)
	slices.Sort(addresses)
	t.update(func() {
		maps.DeleteFunc(t.lookups, func(_ string, l reportedLookup) bool { return at-l.at >= lookupRepeatedAfter })
		latest, isKnown := t.lookups[name]
		hasRoom := len(t.lines) < instanceBytesMax && (isKnown || len(t.lookups) < lookupsMax)
		if !t.source.hasAgent() || !hasRoom || slices.Equal(latest.addresses, addresses) {
			return
		}
		if t.lookups == nil {
			t.lookups = map[string]reportedLookup{}
		}
		t.lookups[name] = reportedLookup{addresses, at}
		for start := 0; start < len(addresses); start += addressesPerLookup {
			var names []string
			for _, address := range addresses[start:min(start+addressesPerLookup, len(addresses))] {
				names = append(names, choose.InstanceName(address))
			}
			t.lines = fmt.Appendf(t.lines, "lookup\t%s\t%s\t%d\t%s\n", t.service, name, min(start, 1), strings.Join(names, ","))
		}
	})
}

func (t *instanceTable) forgetLookups() {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.lookups = nil
}
