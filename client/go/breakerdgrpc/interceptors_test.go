package breakerdgrpc_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const service = "grpc.health.v1.Health"

// server answers with the status code that the request names.
type server struct {
	health.UnimplementedHealthServer
}

func (server) Check(_ context.Context, request *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	code, _ := strconv.Atoi(request.Service)
	return &health.HealthCheckResponse{}, status.Error(codes.Code(code), "as requested")
}

func (s server) Watch(request *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	if request.Service == "quiet" {
		<-stream.Context().Done()
	}
	response, err := s.Check(stream.Context(), request)
	if sendErr := stream.Send(response); sendErr != nil || err != nil {
		return errors.Join(sendErr, err)
	}
	<-stream.Context().Done()
	return nil
}

func start(t *testing.T) (*breakerd.Fake, health.HealthClient) {
	fake := breakerd.NewFake()
	return fake, dial(t, fake.Client)
}

func dial(t *testing.T, client *breakerd.Client) health.HealthClient {
	grpcServer := grpc.NewServer()
	health.RegisterHealthServer(grpcServer, server{})
	return health.NewHealthClient(connect(t, client, serve(t, grpcServer)))
}

func TestStatusesCountAsTheTableSays(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var table struct {
			GRPC []struct {
				Code          int
				Outcome, Kind string
			}
		}
		text, err := os.ReadFile("../../../tests/data/outcomes.json")
		if err = errors.Join(err, json.Unmarshal(text, &table)); err != nil || len(table.GRPC) == 0 {
			t.Fatal(err)
		}
		fake, client := start(t)
		for index, row := range table.GRPC {
			_, err := client.Check(context.Background(), &health.HealthCheckRequest{Service: strconv.Itoa(row.Code)})
			got := fake.Outcomes(service)[index]
			if int(status.Code(err)) != row.Code || string(got.Result) != row.Outcome || got.Kind != row.Kind {
				t.Errorf("%v: %v, %v", row, got, err)
			}
		}
	})
}

func TestRejectionHasStatusAndReason(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake, client := start(t)
		fake.OpenBreaker(service)
		_, unary := client.Check(context.Background(), &health.HealthCheckRequest{})
		_, stream := client.Watch(context.Background(), &health.HealthCheckRequest{})
		for _, err := range []error{unary, stream} {
			var rejected *breakerd.RejectedError
			if status.Code(err) != codes.Unavailable || !errors.As(err, &rejected) || breakerd.OutcomeOfError(err).Result != breakerd.Cancelled {
				t.Error(err)
			}
		}
	})
}

func TestStreamCountsWhenItFailsOrIsEstablished(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for code, want := range map[string]breakerd.Result{"14": breakerd.Failure, "0": breakerd.Success} {
			fake, client := start(t)
			stream, err := client.Watch(context.Background(), &health.HealthCheckRequest{Service: code})
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for err := error(nil); err == nil; {
					_, err = stream.Recv()
				}
			}()
			testkit.WaitFor(t, "the outcome", func() bool { return len(fake.Outcomes(service)) > 0 })
			if got := fake.Outcomes(service); len(got) != 1 || got[0].Result != want {
				t.Errorf("status %s: %v", code, got)
			}
		}
	})
}
