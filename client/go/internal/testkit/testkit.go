// Package testkit has what the tests of the Go modules share.
package testkit

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
)

const patience = 20 * time.Second

// Connect starts an agent, and returns it with its client.
func Connect(t *testing.T, policy Policy) (*Agent, *breakerd.Client) {
	agent := NewAgent(t, policy)
	agent.Start(t)
	client := breakerd.New(breakerd.Options{Socket: agent.Socket, Deadline: patience})
	t.Cleanup(client.Close)
	client.Flush()
	return agent, client
}

// Must panics on an error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// WaitFor fails the test unless the condition becomes true.
func WaitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for began := time.Now(); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("timed out waiting for", what)
		}
	}
}

// ExpectResults waits until no call is in flight, and compares the results of all calls.
func ExpectResults(t *testing.T, agent *Agent, client *breakerd.Client, want string) {
	t.Helper()
	WaitFor(t, "all calls to end", func() bool {
		return client.Flush() && agent.InFlight() == 0 && len(agent.Reports()) >= len(strings.Fields(want))
	})
	if got := agent.Results(); got != want {
		t.Errorf("counted %q, want %q", got, want)
	}
}

// ExpectNoGoroutines checks at the end of a test that none of its goroutines is left.
func ExpectNoGoroutines(t *testing.T) {
	before := goroutines()
	t.Cleanup(func() {
		WaitFor(t, "the goroutines to end", func() bool {
			return !slices.ContainsFunc(goroutines(), func(id string) bool { return !slices.Contains(before, id) })
		})
	})
}

// goroutines leaves out the one that times a client's questions, which lingers for a tenth of the deadline.
func goroutines() (ids []string) {
	buffer := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		if id, _, _ := strings.Cut(stack, " ["); !strings.Contains(stack, "(*link).watch(") {
			ids = append(ids, id)
		}
	}
	return ids
}
