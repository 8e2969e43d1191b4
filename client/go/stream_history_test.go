package breakerd

import "testing"

func TestOneLateResponseMakesStreamsQuietAgain(t *testing.T) {
	var history streamHistory
	for range 2 * promptRun {
		history.record("Watch", promptWithin)
	}
	wasPrompt := history.isPrompt("Watch")
	history.record("Watch", promptWithin+1)
	history.record("Watch", 0)
	if !wasPrompt || history.isPrompt("Watch") {
		t.Error(wasPrompt, history.runs)
	}
}
