package call

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

// habitsStep is a step of tests/data/stream_habits.json, which explains the fields.
type habitsStep struct {
	FirstData    *time.Duration `json:"first_data"`
	Quiet, Pause *time.Duration
	End          string
	Times        int
	At           time.Duration  `json:"at_s"`
	IsPrompt     *bool          `json:"is_prompt"`
	EndsByItself *bool          `json:"ends_by_itself"`
	Patience     *time.Duration `json:"patience_ms"`
	Silence      *time.Duration `json:"silence_ms"`
}

func (s habitsStep) apply(h *StreamHabits, now time.Duration) {
	switch {
	case s.FirstData != nil:
		h.FirstData(now, *s.FirstData*time.Millisecond)
	case s.Quiet != nil:
		h.Quiet(*s.Quiet * time.Millisecond)
	case s.Pause != nil:
		h.Pause(*s.Pause * time.Millisecond)
	case s.End == "finished":
		h.Finished()
	case s.End == "interrupted":
		h.Interrupted()
	}
}

func TestStreamHabitsFollowTheSharedCases(t *testing.T) {
	var table struct {
		Scenarios []struct {
			Name  string
			Steps []habitsStep
		}
	}
	text, err := os.ReadFile("../../../../tests/data/stream_habits.json")
	if err != nil || json.Unmarshal(text, &table) != nil || len(table.Scenarios) == 0 {
		t.Fatal("cannot read the cases", err)
	}
	differs := func(got time.Duration, ms *time.Duration) bool {
		return ms != nil && (got-*ms*time.Millisecond).Abs() > time.Millisecond
	}
	for _, scenario := range table.Scenarios {
		var h StreamHabits
		var now time.Duration
		for i, step := range scenario.Steps {
			now = max(now, step.At*time.Second+1)
			for range max(step.Times, 1) {
				step.apply(h.At(now), now)
			}
			if step.IsPrompt != nil && *step.IsPrompt != h.IsPrompt() || step.EndsByItself != nil && *step.EndsByItself != h.EndsByItself() ||
				differs(h.Patience(), step.Patience) || differs(h.LongSilence(), step.Silence) {
				t.Errorf("%s, step %d: %+v", scenario.Name, i, h)
			}
		}
	}
}
