package breakerd

import "time"

const (
	stallMin  = 50 * time.Millisecond // A shorter wait is never a stall.
	stallLong = time.Second
)

// pace divides the time of an upload or a download between the service and the caller.
type pace struct {
	isWaiting       bool          // Whether it is the service's turn.
	since           time.Duration // When the turn began.
	service, caller time.Duration // The sums of their earlier turns.
	longestWait     time.Duration
}

// turn begins a wait for the service, or for the caller.
func (p *pace) turn(isWaiting bool) {
	length := now() - p.since
	if p.isWaiting {
		p.service, p.longestWait = p.service+length, max(p.longestWait, length)
	} else {
		p.caller += length
	}
	p.isWaiting, p.since = isWaiting, p.since+length
}

func (p *pace) callersTime() time.Duration {
	if p.isWaiting {
		return p.caller
	}
	return p.caller + now() - p.since
}

// blamesService returns whether an interruption is the service's fault: the transfer has stalled, or the service has
// used most of the time before a deadline.
func (p *pace) blamesService(interruption Result) bool {
	wait := now() - p.since
	isStalled := wait >= stallMin && wait > min(2*p.service, max(stallLong, 2*p.longestWait))
	return p.isWaiting && (isStalled || interruption == Timeout && p.service+wait > p.caller)
}
