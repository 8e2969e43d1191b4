package breakerd

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestRetirementFollowsSharedCases(t *testing.T) {
	var cases struct {
		Scenarios []struct {
			Name  string
			Steps []struct {
				AtMs           int `json:"at_ms"`
				TookMs         int `json:"took_ms"`
				On, Kind       string
				Result         Result
				Times, Retired int
			}
		}
	}
	text, err := os.ReadFile("../../tests/data/retirement.json")
	if err == nil {
		err = json.Unmarshal(text, &cases)
	}
	if err != nil || len(cases.Scenarios) == 0 {
		t.Fatal("no scenarios:", err)
	}
	for _, scenario := range cases.Scenarios {
		var r retirements
		var at time.Duration
		named := map[string]*keptConnection{}
		for index, step := range scenario.Steps {
			retired := 0
			at = max(at, time.Duration(step.AtMs)*time.Millisecond)
			for range max(step.Times, 1) {
				if step.On == "" || named[step.On] == nil {
					named[step.On] = &keptConnection{}
				}
				k := named[step.On]
				wasRetired := k.isRetired
				if r.judge(k, Outcome{Result: step.Result, Kind: step.Kind}, time.Duration(step.TookMs)*time.Millisecond, at); k.isRetired != wasRetired {
					retired++
				}
			}
			if retired != step.Retired {
				t.Errorf("%s, step %d: retired %d, want %d", scenario.Name, index, retired, step.Retired)
			}
		}
	}
}
