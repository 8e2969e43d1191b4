package testkit

import (
	"context"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit/virtual"
)

// Compare runs a program in virtual time without a client, and then with one under each kind of policy of a closed
// breaker. The program returns what it and its server saw, which must not differ. Its calls must count as results, and
// leave nothing behind.
func Compare(t *testing.T, name, results string, program func(*testing.T, *breakerd.Client) string) {
	var unguarded string
	t.Run(name+"/unguarded", func(t *testing.T) {
		virtual.Run(t, func(t *testing.T) { unguarded = program(t, nil) })
	})
	for variant, policy := range map[string]Policy{"default": {}, "limits": {Timeout: time.Hour, Permits: true}} {
		t.Run(name+"/"+variant, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				agent, client := Connect(t, policy)
				// Only the first call to a service asks the agent.
				Must(client.Service(Service).Acquire(context.Background())).Report(breakerd.Outcome{Result: breakerd.Success})
				if guarded := program(t, client); guarded != unguarded {
					t.Errorf("\nunguarded: %s\n  guarded: %s", unguarded, guarded)
				}
				ExpectResults(t, agent, client, "success "+results)
			})
		})
	}
}

// Service is the name that the programs of [Compare] use.
const Service = "shop"

// Stall is a wait that the library takes for a hang.
const Stall = 100 * time.Millisecond

// Deadline returns a context whose deadline passes when the test says so, however slow the machine is.
func Deadline(parent context.Context) (_ context.Context, expire func()) {
	ctx, cancel := context.WithCancel(parent)
	return deadline{ctx}, cancel
}

type deadline struct{ context.Context }

func (deadline) Value(any) any { return nil }

func (d deadline) Err() error {
	if d.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}
