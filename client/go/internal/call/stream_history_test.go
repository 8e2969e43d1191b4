package call

import "testing"

func TestOneLateResponseMakesStreamsQuietAgain(t *testing.T) {
	var history StreamHistory
	for range 2 * promptRun {
		history.Record("Watch", promptWithin)
	}
	wasPrompt := history.IsPrompt("Watch")
	history.Record("Watch", promptWithin+1)
	history.Record("Watch", 0)
	if !wasPrompt || history.IsPrompt("Watch") {
		t.Error(wasPrompt, history.runs)
	}
}
