package breakerd

import (
	"net/url"
	"strconv"
	"testing"
	"time"
)

// AgeConnections makes a client's connections older, for the tests outside this package.
func AgeConnections(client *Client, by time.Duration, address *url.URL) {
	b := client.agent.balancing()
	o := b.enter(address)
	defer b.leave(o, now())
	o.mutex.Lock()
	defer o.mutex.Unlock()
	for _, p := range o.pools {
		for _, k := range p.connections {
			k.expires -= by
		}
	}
}

// ExpectSlowConnections keeps a client's next connections from trying a second address soon.
func ExpectSlowConnections(client *Client, address *url.URL) {
	b := client.agent.balancing()
	o := b.enter(address)
	defer b.leave(o, now())
	o.mutex.Lock()
	defer o.mutex.Unlock()
	o.connectTime = time.Minute
}

func TestRetirementsSpendTokens(t *testing.T) {
	var o origin
	for _, step := range [][2]int{{100, 10}, {101, 3}, {200, 10}} {
		retired := 0
		for range 20 {
			var k keptConnection
			if o.retireForToken(&k, time.Duration(step[0])*time.Second); k.isRetired {
				retired++
			}
		}
		if retired != step[1] {
			t.Errorf("retired %d at second %d, want %d", retired, step[0], step[1])
		}
	}
}

func TestOnlyIdleOriginsAreForgotten(t *testing.T) {
	var b balancer
	busy := b.enter(&url.URL{Host: "busy"})
	for n := range idleOriginsMax + 1 {
		b.leave(b.enter(&url.URL{Host: strconv.Itoa(n)}), 0)
	}
	if len(b.origins) != idleOriginsMax+1 || b.origins[busy.key] != busy {
		t.Errorf("kept %d origins", len(b.origins))
	}
	if b.leave(busy, connectionAgeMax); len(b.origins) != 1 {
		t.Errorf("kept %d old origins", len(b.origins)-1)
	}
}

func TestDrainingUsesLimitedClones(t *testing.T) {
	p := originPool{connections: map[connectionKey]*keptConnection{}}
	for draining := 1; draining <= clonesMax; draining++ {
		p.connections[connectionKey{clone: p.clone}] = &keptConnection{isRetired: true, calls: 1}
		if p.avoidDraining() != (draining < clonesMax) {
			t.Errorf("moved to clone %d with %d draining", p.clone, draining)
		}
	}
}
