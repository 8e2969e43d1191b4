package breakerd

import (
	"container/list"
	"crypto/tls"
	"maps"
	"math/rand/v2"
	"net"
	"net/http/httptrace"
	"net/netip"
	"sync"
	"time"
)

const (
	// New instances get calls within about a minute, and connections that were opened together do not end together.
	connectionAgeMin = 50 * time.Second
	connectionAgeMax = 70 * time.Second
)

// origin is what a client knows about its connections to one name.
type origin struct {
	key originKey
	// The balancer's mutex guards these.
	calls     int
	idleEntry *list.Element
	idleSince time.Duration

	mutex          sync.Mutex // Also guards its pools, connections and calls. All methods in this file need it.
	pools          map[*sender]*originPool
	nextSweep      time.Duration
	offered        []string      // The latest answer's addresses of the family in use.
	connectTime    time.Duration // Of the latest connection.
	callsSinceTest int
	retirements
}

// originPool has the connections of one sender to an origin.
type originPool struct {
	connections map[connectionKey]*keptConnection
	calls       int
	clone       int             // The one that gets new calls.
	latest      *keptConnection // That of the last call. With HTTP/2, the next call gets it too.
	replacing   chan struct{}   // Not nil while a call replaces a retired HTTP/2 connection.
	lanes       []*http2Lane
	nextOpening time.Duration // No further lane is opened before this.
}

// connectionKey identifies a connection without keeping its buffers alive, because net/http does not say when it closes.
type connectionKey struct {
	local, remote netip.AddrPort
	clone         int
}

type keptConnection struct {
	key                         connectionKey
	address                     string
	expires, seen, askedToClose time.Duration
	calls, unanswered           int
	badRun                      int  // Its bad calls in a row.
	isJudged                    bool // Whether it has had a good or bad call.
	isHTTP1, isHTTP2            bool // Both are false while the protocol is unknown.
	isProxied                   bool
	isRetired, isClosed         bool
}

func (o *origin) poolOf(s *sender, at time.Duration) *originPool {
	if at >= o.nextSweep {
		o.nextSweep = at + instanceSweepTime
		maps.DeleteFunc(o.pools, func(_ *sender, p *originPool) bool {
			maps.DeleteFunc(p.connections, func(_ connectionKey, k *keptConnection) bool {
				return k.calls == 0 && at-k.seen > connectionAgeMax
			})
			return p.calls == 0 && len(p.connections) == 0
		})
	}
	if o.pools[s] == nil {
		o.pools[s] = &originPool{connections: map[connectionKey]*keptConnection{}}
	}
	return o.pools[s]
}

// find returns nil for a connection that has no TCP addresses.
func (p *originPool) find(got httptrace.GotConnInfo, clone int, at time.Duration) *keptConnection {
	if got.Conn == nil {
		return nil
	}
	local, _ := got.Conn.LocalAddr().(*net.TCPAddr)
	remote, _ := got.Conn.RemoteAddr().(*net.TCPAddr)
	if local == nil || remote == nil || local.Port == 0 {
		return nil
	}
	key := connectionKey{local.AddrPort(), remote.AddrPort(), clone}
	k := p.connections[key]
	// A new connection may have the port of an earlier one.
	if k == nil || !got.Reused && k.isHTTP1 {
		k = &keptConnection{key: key, expires: at - got.IdleTime + connectionAgeMin + rand.N(connectionAgeMax-connectionAgeMin)}
		k.address = remote.String()
		if secured, ok := got.Conn.(*tls.Conn); ok {
			k.isHTTP2 = secured.ConnectionState().NegotiatedProtocol == "h2"
		}
		p.connections[key] = k
	}
	return k
}

func (p *originPool) drainingClones() (isDraining [clonesMax]bool) {
	for key, k := range p.connections {
		isDraining[key.clone] = isDraining[key.clone] || k.isRetired && k.calls > 0
	}
	return isDraining
}

// avoidDraining moves to a clone in which no retired connection has calls. It returns false if there is none.
func (p *originPool) avoidDraining() bool {
	isDraining := p.drainingClones()
	for clone := 0; clone < clonesMax && isDraining[p.clone]; clone++ {
		p.clone = clone
	}
	return !isDraining[p.clone]
}
