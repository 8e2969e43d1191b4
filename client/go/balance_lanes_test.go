package breakerd_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// overlap makes calls that wait for their headers, until they use this many connections, and then ten more. It returns
// the pods and connections that they have used.
func (p *pods) overlap(web *http.Client, connections int) map[string]bool {
	p.t.Helper()
	var calls sync.WaitGroup
	used, resume := map[string]bool{}, make(chan struct{})
	arrivals := make(chan string)
	var script http.HandlerFunc = func(_ http.ResponseWriter, r *http.Request) {
		arrivals <- r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP.String() + " " + r.RemoteAddr
		<-resume
	}
	p.script.Store(&script)
	defer p.script.Store(nil)
	defer calls.Wait()
	defer close(resume)
	call := func() bool {
		calls.Go(func() { p.get(web, "/") })
		used[<-arrivals] = true
		return len(used) >= connections
	}
	testkit.WaitFor(p.t, "the calls to spread", call)
	for range 10 {
		call()
	}
	return used
}

func TestParallelCallsUseFewConnections(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for limit, want := range map[int]int{0: 6, 1: 1, 2: 2} {
			p := newPods(t, "h2")
			base := p.base()
			base.MaxConnsPerHost = limit
			if used := p.overlap(p.web(breakerd.NewFake().Client, base), want); len(used) != want || p.opened.Load() != int64(want) {
				t.Errorf("with a limit of %d, opened %d and used %v", limit, p.opened.Load(), used)
			}
		}
	})
}

func TestFurtherConnectionsGoToOtherUsableAddresses(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for weight, want := range map[int]int{1_000_000: 2, 1: 1} {
			p := newPods(t, "h2")
			p.resolveTo(podA, podB)
			_, client, _ := weighted(t, p.weight(podB, weight)+equalWeights)
			used := map[string]bool{}
			for connection := range p.overlap(p.web(client, p.base()), want) {
				used[podOf(connection)] = true
			}
			if len(used) != want || p.opened.Load() != int64(want) {
				t.Errorf("with a weight of %d, opened %d and used %v", weight, p.opened.Load(), used)
			}
		}
	})
}

func TestStreamsAddNoConnections(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web := p.web(breakerd.NewFake().Client, p.base())
		for range 5 {
			response := testkit.Must(web.Get(p.url + "/stall"))
			t.Cleanup(func() { _ = response.Body.Close() })
		}
		if p.get(web, "/"); p.opened.Load() != 1 {
			t.Errorf("opened %d connections", p.opened.Load())
		}
	})
}

func TestFurtherConnectionsCloseOnceCallsNoLongerOverlap(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		base := p.base()
		base.IdleConnTimeout = 300 * time.Millisecond
		web := p.web(breakerd.NewFake().Client, base)
		p.overlap(web, 3)
		testkit.WaitFor(t, "one connection", func() bool { p.get(web, "/"); return p.opened.Load()-p.closed.Load() == 1 })
	})
}

func TestFailedFurtherConnectionAffectsNoCallOrTrace(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, isSilent := range []bool{false, true} {
			p := newPods(t, "h2")
			var dials, traced atomic.Int64
			base := p.base()
			base.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
				if dials.Add(1) == 1 {
					return virtual.Dial(ctx, network, address)
				} else if httptrace.ContextClientTrace(ctx).ConnectStart != nil {
					traced.Add(1)
				}
				if isSilent {
					<-p.resume
				}
				return nil, &net.OpError{Op: "dial", Err: errors.New("too many connections")}
			}
			agent, client := testkit.Connect(t, testkit.Policy{})
			p.overlap(p.web(client, base), 1)
			close(p.resume)
			testkit.ExpectResults(t, agent, client, "success success success success success success success success success success success")
			if dials.Load() < 2 || dials.Load() > 6 || traced.Load() > 0 {
				t.Errorf("dialed %d times, and %d with a call's trace", dials.Load(), traced.Load())
			}
		}
	})
}

func TestCallLeavesClosedConnectionThatCannotBeReopened(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		var isFull atomic.Bool
		base := p.base()
		base.MaxConnsPerHost = 2
		base.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			if isFull.Load() {
				return nil, &net.OpError{Op: "dial", Err: errors.New("too many connections")}
			}
			return virtual.Dial(ctx, network, address)
		}
		web := p.web(breakerd.NewFake().Client, base)
		p.overlap(web, 2)
		isFull.Store(true)
		p.play(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") })
		closing := p.get(web, "/")
		testkit.WaitFor(t, "the server to close it", func() bool { return p.closed.Load() == 1 })
		expectOther(t, p.get(web, "/"), closing)
	})
}
