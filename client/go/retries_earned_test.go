package breakerd

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit/virtual"
)

func TestEarnedRetriesFollowTheVectors(t *testing.T) {
	var vectors struct {
		Cases []struct {
			Name  string
			Steps []struct {
				Event                      string
				Times, Balance, Score, Run int64
				MayRetry                   bool `json:"may_retry"`
				Allowed                    bool
			}
		}
	}
	text, err := os.ReadFile("../../tests/data/retry_vectors.json")
	if err = errors.Join(err, json.Unmarshal(text, &vectors)); err != nil || len(vectors.Cases) == 0 {
		t.Fatal(err)
	}
	for _, each := range vectors.Cases {
		e := newEarnedRetries()
		for index, step := range each.Steps {
			for range step.Times {
				switch result, isRetry := strings.CutPrefix(step.Event, "retry_"); {
				case isRetry:
					e.recordRetry(Outcome{Result: Result(result)})
				case step.Event != "spend":
					e.recordCalls(Outcome{Result: Result(result)}, 1)
				case e.spend(step.MayRetry) != step.Allowed:
					t.Errorf("%s, step %d: allowed should be %v", each.Name, index, step.Allowed)
				}
			}
			if e != (earnedRetries{step.Balance, step.Score, step.Run}) {
				t.Errorf("%s, step %d: %+v", each.Name, index, e)
			}
		}
	}
}

func TestOnlyTheLoopsOwnNextCallIsItsRetry(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var loops retryLoops
		ctx, cancel := context.WithCancel(context.Background())
		allow := func() {
			loops.noteFailure(true)
			loops.decide(ctx, Outcome{Result: Failure}, func(isQuick bool) bool { return isQuick })
		}
		if allow(); loops.resume() {
			t.Error("a call after the last attempt is a retry")
		}
		loops.pause(0)
		other := make(chan bool)
		go func() { other <- loops.resume() }()
		if others, own, next := <-other, loops.resume(), loops.resume(); others || !own || next {
			t.Error(others, own, next)
		}
		allow()
		if loops.pause(time.Hour); loops.resume() {
			t.Error("a call before the end of the backoff is a retry")
		}
		allow()
		loops.pause(0)
		if cancel(); loops.resume() {
			t.Error("a call after a cancelled loop is a retry")
		}
	})
}
