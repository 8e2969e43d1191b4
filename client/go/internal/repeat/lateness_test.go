package repeat

import (
	"testing"
	"time"
)

func TestLatenessFollowsRecentAnswers(t *testing.T) {
	l := NewLateness()
	for _, step := range []struct{ answers, ms, want time.Duration }{{9, 20, 0}, {1, 900, 30}, {9, 100, 30}, {1, 100, 150}, {90, 1, 10}} {
		for range step.answers {
			l.RecordSuccess(step.ms * time.Millisecond)
		}
		if got := l.LateAfter(); got != step.want*time.Millisecond {
			t.Errorf("%d: late after %v", step, got)
		}
	}
}

func TestLatenessCreditIsEarnedAndCapped(t *testing.T) {
	l := NewLateness()
	for _, step := range [][2]int{{0, 5}, {49, 0}, {1, 1}, {1000, 5}} {
		for range step[0] {
			l.RecordSuccess(1)
		}
		attempts := 0
		for l.Spend() {
			attempts++
		}
		if attempts != step[1] {
			t.Error(step, attempts)
		}
	}
}
