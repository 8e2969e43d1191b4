package breakerd_test

import (
	"context"
	"runtime"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

func TestOnlyAnUnreachablePermitIsCancelled(t *testing.T) {
	for _, permits := range []bool{false, true} {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: permits})
		kept := testkit.Must(client.Service("pay").Acquire(context.Background()))
		testkit.Must(client.Service("pay").Acquire(context.Background()))
		testkit.WaitFor(t, "the dropped permit to end", func() bool {
			runtime.GC()
			return client.Flush() && agent.Results() == "cancelled" && agent.InFlight() == 1
		})
		kept.Report(breakerd.Outcome{Result: breakerd.Success})
		testkit.ExpectResults(t, agent, client, "cancelled success")
	}
}
