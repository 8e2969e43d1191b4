package breakerd

// Tries a name's addresses until one connects. A frozen pod still accepts TCP, so an attempt includes the TLS handshake.
//
// At first, a busy server looks like a frozen one. So the next attempt waits for twice the time that the latest connection
// took, or for attemptDelay if that is longer. It never waits for more than a third of the call's remaining time, unless two
// handshakes are late (see busyWait). Earlier attempts keep running, and the first to connect wins.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	attemptDelay    = 300 * time.Millisecond // As between the address families of a net.Dialer.
	attemptDelayMin = 10 * time.Millisecond  // Keeps a call near its deadline from dialing all addresses at once.
	busyWait        = 3 * time.Second        // Enough for the handshakes of an overloaded server.
)

// addressRace starts overlapping attempts to connect, until one succeeds.
type addressRace struct {
	call          *balancedCall
	families      [2][]string // The preferred one is first.
	isFamilyKnown bool
	isTimeKnown   bool
	delay         time.Duration
	tried         map[string]bool
	attempts      []*dialAttempt
}

type dialAttempt struct {
	address string
	family  int
	choice  *choice
	began   time.Duration
	err     error // Set once it has failed, or has been silent for the delay.
}

type dialResult struct {
	attempt *dialAttempt
	socket  net.Conn
	err     error
}

// raceAddresses returns the first connection, or else the first error.
func raceAddresses(
	ctx context.Context, call *balancedCall, addresses []string, handshakes *atomic.Int32,
	connect func(context.Context, string) (net.Conn, error),
) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, results := newAddressRace(call, addresses), make(chan dialResult)
	var firstErr error
	usable := len(addresses)
	if d := call.detour; d != nil && usable > 1 && slices.Contains(addresses, d.from) {
		r.tried[d.from], usable = true, usable-1
	}
	if only := call.onlyAddress; slices.Contains(addresses, only) {
		for _, address := range addresses {
			r.tried[address] = address != only
		}
		usable = 1
	}
	for failed, hold := 0, time.Duration(0); failed < usable; {
		var silence <-chan time.Time
		wasHeld := hold > 0
		if wasHeld {
			silence, hold = time.After(hold), 0
		} else if len(r.attempts) < usable {
			go r.next(ctx).run(ctx, connect, results)
			silence = time.After(r.delay)
		}
		select {
		case <-silence:
			latest := r.attempts[len(r.attempts)-1]
			latest.err = cmp.Or(latest.err, os.ErrDeadlineExceeded)
			// If two addresses are late in their handshakes, the service is probably busy.
			if !wasHeld && r.isTimeKnown && handshakes.Load() > 1 {
				hold = busyWait
				if left := call.deadline - now(); left > 0 {
					hold = min(hold, left*2/3)
				}
			}
		case <-ctx.Done():
			r.report(nil)
			return nil, ctx.Err()
		case result := <-results:
			if result.err == nil {
				r.remember(r.families[result.attempt.family], now()-result.attempt.began)
				r.report(result.attempt)
				return result.socket, nil
			}
			if interruption(ctx) == "" {
				result.attempt.err = result.err
			}
			if interruption(ctx) != "" || !isUnreachable(result.err) {
				r.report(nil)
				return nil, result.err
			}
			failed, firstErr = failed+1, cmp.Or(firstErr, result.err)
		}
	}
	if usable == len(addresses) {
		r.remember(nil, 0)
	}
	r.report(nil)
	return nil, firstErr
}

func newAddressRace(call *balancedCall, addresses []string) *addressRace {
	o := call.origin
	o.mutex.Lock()
	defer o.mutex.Unlock()
	// A distant or overloaded service must not get several handshakes for each connection.
	r := &addressRace{call: call, isFamilyKnown: len(o.offered) > 0, delay: max(attemptDelay, 2*o.connectTime), tried: map[string]bool{}}
	r.isTimeKnown = o.connectTime > 0
	if left := call.deadline - now(); left > 0 {
		r.delay = max(min(r.delay, left/3), attemptDelayMin)
	}
	preferred := addresses[0]
	if r.isFamilyKnown {
		preferred = o.offered[0]
	}
	r.families = byFamily(addresses, preferred)
	return r
}

// byFamily puts the family of the preferred address first.
func byFamily(addresses []string, preferred string) (families [2][]string) {
	for _, address := range addresses {
		if strings.HasPrefix(address, "[") == strings.HasPrefix(preferred, "[") {
			families[0] = append(families[0], address)
		} else {
			families[1] = append(families[1], address)
		}
	}
	return families
}

// next alternates between the families, unless one has connected before.
func (r *addressRace) next(ctx context.Context) *dialAttempt {
	a := &dialAttempt{}
	if !r.isFamilyKnown {
		a.family = len(r.attempts) % 2
	}
	if firstUntried(r.families[a.family], r.tried) == "" {
		a.family = 1 - a.family
	}
	a.address, a.choice = r.call.pickAddress(ctx, r.families[a.family], r.call.detour.skipped(r.families[a.family], r.tried))
	r.call.noteDial(a.address)
	a.began, r.tried[a.address], r.attempts = now(), true, append(r.attempts, a)
	return a
}

func (a *dialAttempt) run(ctx context.Context, connect func(context.Context, string) (net.Conn, error), results chan<- dialResult) {
	socket, err := connect(ctx, a.address)
	select {
	case results <- dialResult{a, socket, err}:
	case <-ctx.Done():
		if err == nil {
			_ = socket.Close()
		}
	}
}

func (r *addressRace) remember(offered []string, connectTime time.Duration) {
	o := r.call.origin
	o.mutex.Lock()
	defer o.mutex.Unlock()
	o.offered, o.connectTime = offered, cmp.Or(connectTime, o.connectTime)
}

// report blames neither the family that is not used, nor an address that has had less time than the winner, which may be nil.
func (r *addressRace) report(winner *dialAttempt) {
	if winner != nil {
		r.call.reportLookup(r.families[winner.family])
	} else if r.isFamilyKnown || len(r.families[1]) == 0 {
		r.call.reportLookup(r.families[0])
	}
	for _, a := range r.attempts {
		isExcused := winner != nil && (a.family != winner.family || a.err == os.ErrDeadlineExceeded && a.began >= winner.began)
		if a.err == nil || isExcused {
			a.choice.end(notSent)
		} else {
			a.choice.failToConnect(a.err)
		}
	}
}

// isUnreachable is false if either side has rejected the handshake, as for a certificate.
func isUnreachable(err error) bool {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return slices.Contains([]string{"dial", "read", "write"}, failed.Op)
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, handshakeTimeoutError{})
}

// firstUntried is empty if all addresses were tried.
func firstUntried(addresses []string, tried map[string]bool) string {
	for _, address := range addresses {
		if !tried[address] {
			return address
		}
	}
	return ""
}
