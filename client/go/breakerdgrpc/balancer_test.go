package breakerdgrpc_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthserver "google.golang.org/grpc/health"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

const equalWeights = "weights " + service + " 0 0 0\n"

// replica has gRPC's own health service. A request for "quiet" gets no response.
type replica struct {
	*healthserver.Server
	address  string
	isBroken atomic.Bool
}

func (r *replica) answer(ctx context.Context, request *health.HealthCheckRequest) error {
	if request.Service == "quiet" {
		<-ctx.Done()
	}
	if r.isBroken.Load() {
		return status.Error(codes.Unavailable, "broken")
	}
	return nil
}

func (r *replica) Check(ctx context.Context, request *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	return &health.HealthCheckResponse{}, r.answer(ctx, request)
}

func (r *replica) Watch(request *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	if err := r.answer(stream.Context(), request); err != nil {
		return err
	}
	return r.Server.Watch(request, stream)
}

func startReplica(t *testing.T) *replica {
	r, grpcServer := &replica{Server: healthserver.NewServer()}, grpc.NewServer()
	health.RegisterHealthServer(grpcServer, r)
	r.address = serve(t, grpcServer)
	return r
}

func resolved(replicas ...*replica) (state resolver.State) {
	for _, r := range replicas {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: r.address})
	}
	return state
}

// balanced adds config to the service config. With a nil client, it installs no interceptors.
func balanced(t *testing.T, client *breakerd.Client, config string, replicas ...*replica) (health.HealthClient, *manual.Resolver) {
	names := manual.NewBuilderWithScheme("test")
	names.InitialState(resolved(replicas...))
	policy := grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"breakerd": {}}]` + config + `}`)
	connection := connect(t, client, "test:///replicas", grpc.WithResolvers(names), policy)
	return health.NewHealthClient(connection), names
}

func answerer(t *testing.T, stub health.HealthClient) string {
	t.Helper()
	var from peer.Peer
	if _, err := stub.Check(t.Context(), &health.HealthCheckRequest{}, grpc.Peer(&from)); err != nil {
		t.Fatal(err)
	}
	return from.Addr.String()
}

// awaitAnswerers waits until exactly these replicas get the calls.
func awaitAnswerers(t *testing.T, stub health.HealthClient, want ...*replica) {
	t.Helper()
	testkit.WaitFor(t, "the calls to move", func() bool {
		seen := map[string]bool{}
		for range 30 {
			seen[answerer(t, stub)] = true
		}
		return len(seen) == len(want) && !slices.ContainsFunc(want, func(r *replica) bool { return !seen[r.address] })
	})
}

func TestPolicyFollowsResolverAndHealthChecks(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, client := range []*breakerd.Client{nil, breakerd.NewFake().Client} {
			a, b, c := startReplica(t), startReplica(t), startReplica(t)
			stub, names := balanced(t, client, `, "healthCheckConfig": {"serviceName": ""}`, a, b)
			awaitAnswerers(t, stub, a, b)
			names.UpdateState(resolved(b, c))
			awaitAnswerers(t, stub, b, c)
			b.Shutdown()
			awaitAnswerers(t, stub, c)
			b.Resume()
			awaitAnswerers(t, stub, b, c)
		}
	})
}

func TestServerThatIsOutKeepsItsWeight(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		a, b := startReplica(t), startReplica(t)
		weights := fmt.Sprintf("out %[1]s %[2]s\ntest %[1]s %[2]s\n%[3]s", service, a.address, equalWeights)
		agent, client := testkit.Connect(t, testkit.Policy{Weights: weights})
		stub, _ := balanced(t, client, "", a, b)
		awaitAnswerers(t, stub, a, b)
		if client.Flush(); len(agent.Lines("testing")) > 0 {
			t.Error(agent.Lines("testing"))
		}
	})
}

func TestForcedOpenServerIsNeverCalled(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		a, b := startReplica(t), startReplica(t)
		agent, client := testkit.Connect(t, testkit.Policy{
			Weights: fmt.Sprintf("weight %s %s 0 0 1\n%s", service, a.address, equalWeights), ForcedOpen: []string{service + "/" + a.address},
		})
		stub, _ := balanced(t, client, "", a)
		_, unary := stub.Check(t.Context(), &health.HealthCheckRequest{})
		_, stream := stub.Watch(t.Context(), &health.HealthCheckRequest{})
		for _, err := range []error{unary, stream} {
			var rejected *breakerd.RejectedError
			if status.Code(err) != codes.Unavailable || !errors.As(err, &rejected) || rejected.State != "forced_open" {
				t.Error(err)
			}
		}
		testkit.ExpectResults(t, agent, client, "cancelled cancelled")
		for range 20 { // Either server may be the first to connect.
			if stub, _ := balanced(t, client, "", a, b); answerer(t, stub) != b.address {
				t.Fatal("the open server was called")
			}
		}
	})
}

func TestOpenStreamsAreNeitherInFlightNorOverdue(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		a, b := startReplica(t), startReplica(t)
		agent, client := testkit.Connect(t, testkit.Policy{Weights: equalWeights})
		stub, names := balanced(t, client, "", a)
		testkit.Must(stub.Watch(t.Context(), &health.HealthCheckRequest{Service: "quiet"}))
		for range 12 { // After ten, a stream is expected to respond promptly.
			testkit.Must(testkit.Must(stub.Watch(t.Context(), &health.HealthCheckRequest{})).Recv())
		}
		names.UpdateState(resolved(a, b))
		awaitAnswerers(t, stub, a, b)
		agent.Set(testkit.Policy{Weights: "weights " + service + " 0 1000 0\n"})
		client.Flush()
		other, _ := balanced(t, client, "", b)
		go func() { _, _ = other.Check(t.Context(), &health.HealthCheckRequest{Service: "quiet"}) }()
		testkit.WaitFor(t, "the hanging call", func() bool { return len(agent.Lines("overdue")) > 0 })
		if lines := agent.Lines("overdue"); len(lines) != 1 || lines[0][2] != b.address {
			t.Error(lines)
		}
	})
}

func TestOtherPoliciesOfferNoInstances(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		answerer(t, dial(t, client))
		if client.Flush(); len(agent.Lines("choosing", "chosen")) > 0 {
			t.Error(agent.Lines("choosing", "chosen"))
		}
	})
}
