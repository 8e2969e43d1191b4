package call

import "time"

const (
	habitsMemory        = time.Hour
	habitsDecay         = 0.95
	runPrompt, runLate  = 5, -15
	endsUsual, endsMost = 5, 10

	patienceMin, patienceFactor = 500 * time.Millisecond, 2
	silenceMin, silenceFactor   = time.Second, 4
)

// StreamHabits is how the event streams of one name usually behave. tests/data/stream_habits.json has its cases. Its owner
// provides the lock and the time.
type StreamHabits struct {
	run, ends                  int
	longestFirst, longestPause time.Duration
	renewed                    time.Duration // When the latest first data arrived, or zero.
}

// At returns the habits, after forgetting them if they are too old.
func (h *StreamHabits) At(now time.Duration) *StreamHabits {
	if h.renewed != 0 && now-h.renewed > habitsMemory {
		*h = StreamHabits{}
	}
	return h
}

// FirstData takes the wait for a stream's first data.
func (h *StreamHabits) FirstData(now, wait time.Duration) {
	h.renewed, h.longestPause = now, fade(h.longestPause)
	if wait > promptWithin {
		h.run = runLate
	} else {
		h.run, h.longestFirst = min(h.run+1, runPrompt), max(wait, fade(h.longestFirst))
	}
}

// Quiet takes the wait of a stream that has ended without data, and without a stall.
func (h *StreamHabits) Quiet(wait time.Duration) {
	if wait > promptWithin {
		h.run = runLate
	}
}

// Pause takes the wait for later data, or for the end.
func (h *StreamHabits) Pause(wait time.Duration) {
	h.longestPause = max(h.longestPause, wait)
}

// Finished counts a stream with data that has reached its end, or was closed between two reads.
func (h *StreamHabits) Finished() {
	h.ends = min(h.ends+1, endsMost)
}

// Interrupted counts a stream that its caller has ended during a read, without a stall.
func (h *StreamHabits) Interrupted() {
	if h.ends = max(h.ends-1, 0); !h.EndsByItself() {
		h.run = min(h.run, 0)
	}
}

// IsPrompt returns whether a stream can stall before its first data.
func (h *StreamHabits) IsPrompt() bool {
	return h.run >= runPrompt
}

// EndsByItself returns whether a stream can stall after its first data.
func (h *StreamHabits) EndsByItself() bool {
	return h.ends >= endsUsual
}

// Patience is the longest wait for the first data that is no sign of a stall.
func (h *StreamHabits) Patience() time.Duration {
	return max(patienceFactor*h.longestFirst, patienceMin)
}

// LongSilence is the same for later data.
func (h *StreamHabits) LongSilence() time.Duration {
	return max(silenceFactor*h.longestPause, silenceMin)
}

func fade(wait time.Duration) time.Duration {
	return time.Duration(float64(wait) * habitsDecay)
}
