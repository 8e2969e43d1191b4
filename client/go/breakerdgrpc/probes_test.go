package breakerdgrpc_test

import (
	"testing"
	"time"

	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

func TestOpenStreamHoldsNoProbe(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		policy := testkit.Policy{State: "half_open", Timeout: 500 * time.Millisecond}
		for request, want := range map[string]string{"quiet": "cancelled", "0": "success"} {
			agent, client := testkit.Connect(t, policy)
			testkit.Must(dial(t, client).Watch(t.Context(), &health.HealthCheckRequest{Service: request}))
			testkit.ExpectResults(t, agent, client, want)
			if took := agent.Reports()[0].Took; want == "success" && took > policy.Timeout {
				t.Error(took)
			}
		}
	})
}
