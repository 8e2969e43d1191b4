package breakerd

import (
	"testing"
	"time"
)

func TestLatenessFollowsRecentAnswers(t *testing.T) {
	l := new(instanceTable).sharedLateness()
	for _, step := range []struct{ answers, ms, want time.Duration }{{9, 20, 0}, {1, 900, 30}, {9, 100, 30}, {1, 100, 150}, {90, 1, 10}} {
		for range step.answers {
			l.recordSuccess(step.ms * time.Millisecond)
		}
		if got := l.lateAfter(); got != step.want*time.Millisecond {
			t.Errorf("%d: late after %v", step, got)
		}
	}
}

func TestLatenessCreditIsEarnedAndCapped(t *testing.T) {
	l := new(instanceTable).sharedLateness()
	for _, step := range [][2]int{{0, 5}, {49, 0}, {1, 1}, {1000, 5}} {
		for range step[0] {
			l.recordSuccess(1)
		}
		attempts := 0
		for l.spend() {
			attempts++
		}
		if attempts != step[1] {
			t.Error(step, attempts)
		}
	}
}
