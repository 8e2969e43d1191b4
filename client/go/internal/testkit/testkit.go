// Package testkit has what the tests of the Go modules share.
package testkit

import (
	"net"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit/virtual"
)

// Patience limits each wait. It only reports a failure, so it is far longer than any pause of a busy machine.
const Patience = time.Minute

// Connect starts an agent, and returns it with its client.
func Connect(t *testing.T, policy Policy) (*Agent, *breakerd.Client) {
	agent := NewAgent(t, policy)
	agent.Start(t)
	client := breakerd.New(breakerd.Options{Socket: agent.Socket, Deadline: Patience})
	t.Cleanup(client.Close)
	client.Flush()
	return agent, client
}

// Listen is like [net.Listen]. In virtual time, it listens in memory.
func Listen(network, address string) (net.Listener, error) {
	if virtual.IsRunning() {
		return virtual.Listen(network, address)
	}
	return net.Listen(network, address)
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
		if time.Since(began) > Patience {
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
