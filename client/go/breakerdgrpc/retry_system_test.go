//go:build system

package breakerdgrpc_test

import (
	"context"
	"strings"
	"testing"

	"example.com/breakerd/internal/testkit"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

// gRPC holds a mutex during its backoff, which would stop virtual time.
func TestRetryGoesElsewhereAndCountsOnce(t *testing.T) {
	a, b := startReplica(t), startReplica(t)
	agent, client := testkit.Connect(t, testkit.Policy{Weights: equalWeights})
	stub, _ := balanced(t, client, `, "methodConfig": [{"name": [{}], "retryPolicy": {"maxAttempts": 2, "initialBackoff": "0.001s",
		"maxBackoff": "0.001s", "backoffMultiplier": 1, "retryableStatusCodes": ["UNAVAILABLE"]}}]`, a, b)
	awaitAnswerers(t, stub, a, b)
	client.Flush()
	before, earlierLines := agent.Results(), len(agent.Lines("chosen"))
	a.isBroken.Store(true)
	for range 20 {
		answerer(t, stub)
		ctx, cancel := context.WithCancel(t.Context())
		testkit.Must(testkit.Must(stub.Watch(ctx, &health.HealthCheckRequest{})).Recv())
		cancel()
	}
	testkit.ExpectResults(t, agent, client, before+strings.Repeat(" success", 40))
	counts := map[string]int{}
	for index, line := range agent.Lines("chosen")[earlierLines:] {
		counts[line[2]+" "+line[5]] += agent.Numbers("chosen", 3)[earlierLines+index]
	}
	if len(counts) != 2 || counts[a.address+" failure"] == 0 || counts[b.address+" success"] != 40 {
		t.Error(counts)
	}
}
