package breakerd

// The rule that says when a connection is bad, and how many may be retired. tests/data/retirement.json has its cases.

import (
	"math"
	"time"
)

const (
	// A service that fails everywhere gets only a few more handshakes.
	retirementBurst    = 10
	retirementInterval = time.Second / 3

	spareRetirementsMax = 5     // So many new connections in a row may fail before the fault counts as that of all pods.
	runChanceMax        = 0.001 // A run of bad calls that is less likely than this is no accident.
	badShareWeight      = 0.01  // The share covers about a hundred calls.

	slowestDecay        = 0.9                   // A slow success is forgotten after some dozens of quick ones.
	abandonedHangMin    = 50 * time.Millisecond // A busy process explains a shorter wait.
	hangWithoutBaseline = 250 * time.Millisecond

	overtaken = "overtaken" // The kind of a cancelled attempt that another one has beaten.
)

// retirements is what the calls to one name have shown.
type retirements struct {
	refilled time.Duration // When the token bucket is full again.
	spares   int
	slowest  time.Duration // Of the recent successes.
	badShare float64       // Of the calls that follow a success on their connection.
}

// judge notes the end of a call, and retires its connection after a bad one, within the limit.
func (r *retirements) judge(k *keptConnection, outcome Outcome, took, at time.Duration) {
	isBad := r.isBad(outcome, took)
	if outcome.Result == Success {
		r.slowest = max(took, time.Duration(float64(r.slowest)*slowestDecay))
	} else if !isBad || k.isRetired {
		return
	}
	switch {
	case !k.isJudged && !isBad:
		r.spares = spareRetirementsMax
	case k.isJudged && k.badRun == 0 && isBad:
		r.badShare += (1 - r.badShare) * badShareWeight
	case k.isJudged && k.badRun == 0:
		r.badShare -= r.badShare * badShareWeight
	}
	if k.isJudged = true; !isBad {
		k.badRun = 0
		return
	}
	k.badRun++
	// Without a token, a connection goes only if a new one would probably do better.
	if r.retireForToken(k, at); !k.isRetired && r.spares > 0 && math.Pow(r.badShare, float64(k.badRun)) < runChanceMax {
		r.spares, k.isRetired = r.spares-1, true
	}
}

func (r *retirements) isBad(outcome Outcome, took time.Duration) bool {
	switch outcome.Result {
	case Failure, Throttled, Timeout:
		return outcome.Kind != poolTimeout
	case Abandoned:
		return r.slowest == 0 && took >= hangWithoutBaseline || r.slowest > 0 && took >= max(2*r.slowest, abandonedHangMin)
	default:
		return outcome.Result == Cancelled && outcome.Kind == overtaken
	}
}

// retireForToken leaves the connection in use if the bucket is empty.
func (r *retirements) retireForToken(k *keptConnection, at time.Duration) {
	refilled := max(r.refilled, at) + retirementInterval
	if !k.isRetired && refilled-at <= retirementBurst*retirementInterval {
		r.refilled, k.isRetired = refilled, true
	}
}
