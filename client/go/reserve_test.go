package breakerd

import (
	"testing"
	"time"
)

// testReserve is one service alone in a pool of 32. Its times are milliseconds.
type testReserve struct {
	*testing.T
	reserve
}

func waitUntil(at time.Duration) admission {
	return admission(at * time.Millisecond)
}

func (r *testReserve) expect(e *endpoint, at time.Duration, own, ofName int64, want admission) {
	r.Helper()
	if got := r.admit(e, at*time.Millisecond, usage{32, own, own, ofName, 0, 0}); got != want {
		r.Errorf("%d with %d calls at %d, want %d", got, own, at, want)
	}
}

func (r *testReserve) end(e *endpoint, at time.Duration, own int64, isAnswer bool, took time.Duration) {
	r.recordEnd(e, at*time.Millisecond, usage{32, own, own, own, 0, 0}, isAnswer, took*time.Millisecond)
}

func TestReserveWaitsRejectsAndTriesAgain(t *testing.T) {
	r, e := testReserve{T: t}, &endpoint{}
	r.expect(e, 1, 31, 31, allowCall)
	r.end(e, 1, 0, true, 10)
	r.expect(e, 1, 23, 23, allowCall)
	r.expect(e, 1, 24, 24, waitUntil(751))
	r.expect(e, 751, 24, 24, rejectCall)
	r.expect(e, 1501, 24, 24, allowCall)
	r.recordSent(e, 1501*time.Millisecond)
	r.expect(e, 1501, 25, 25, rejectCall)
	r.end(e, 1510, 24, true, 10)
	r.expect(e, 2000, 27, 27, allowCall)
	r.expect(e, 2000, 28, 28, waitUntil(2750))

	r, e = testReserve{T: t}, &endpoint{}
	r.end(e, 1, 31, true, 10)
	r.expect(e, 1, 31, 31, allowCall)
	r.end(e, 1000, 31, false, 1000)
	r.expect(e, 1000, 31, 31, waitUntil(1750))
}

func TestReserveLeavesAWorkerToAPromptName(t *testing.T) {
	r, hanging, prompt := testReserve{T: t}, &endpoint{}, &endpoint{}
	r.end(prompt, 1, 0, true, 10)
	r.expect(hanging, 10, 23, 23, waitUntil(760))
	r.expect(prompt, 20, 23, 0, allowCall)
	r.end(prompt, 30, 23, true, 10)
	r.expect(hanging, 760, 23, 23, rejectCall)
}

func TestReserveAwaitsTheAgentOnce(t *testing.T) {
	r, full := reserve{}, usage{workers: 4, total: 3, own: 3}
	if r.awaitsAgent(1, usage{workers: 4}) || !r.awaitsAgent(1, full) || r.awaitsAgent(1+agentWait, full) {
		t.Error("only a call without room waits, and for a limited time")
	}
}

func TestLongCallsAreUsualIfTheyBeganBesideTheFirstAnswers(t *testing.T) {
	for began, want := range map[time.Duration]bool{900: true, 1100: false} {
		r, e := testReserve{T: t}, &endpoint{}
		for i := 0; i < firstSamples; i++ {
			r.end(e, 1000, 0, true, 2)
		}
		for i := 0; i < 20; i++ {
			r.end(e, began+4000, 0, true, 4000)
		}
		if (r.slow() > 4*time.Second) != want {
			t.Errorf("calls that began at %d: slow after %v", began, r.slow())
		}
	}
}
