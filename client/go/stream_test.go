package breakerd_test

import (
	"context"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestSilentStreamIsInFlightOnceItsMethodRespondsPromptly(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		open := func(method string) *breakerd.Permit {
			permit := testkit.Must(client.Service("chat").Acquire(context.Background()))
			t.Cleanup(func() { permit.ReportError(nil) })
			permit.ExpectStreamOf(method)
			return permit
		}
		for responses := 1; responses <= 10; responses++ {
			open("Complete").Established()
			open("Complete")
			open("Watch")
			if client.Flush(); agent.InFlight() != responses/10 {
				t.Fatalf("%d in flight after %d responses", agent.InFlight(), responses)
			}
		}
	})
}
