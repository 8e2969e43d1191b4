package breakerdgrpc_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/breakerdgrpc"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	"google.golang.org/grpc"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

// callingServer calls a service twice for each request.
type callingServer struct {
	health.UnimplementedHealthServer
	service *breakerd.Service
}

func (s callingServer) Check(ctx context.Context, _ *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	for range 2 {
		testkit.Must(s.service.Acquire(ctx)).Report(breakerd.Outcome{Result: breakerd.Success})
	}
	return &health.HealthCheckResponse{}, nil
}

func (s callingServer) Watch(request *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	_, err := s.Check(stream.Context(), request)
	return err
}

func TestEachServedCallIsOneRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		grpcServer := grpc.NewServer(breakerdgrpc.Interceptors{Client: client}.ServerOptions()...)
		health.RegisterHealthServer(grpcServer, callingServer{service: client.Service("pay")})
		caller := health.NewHealthClient(connect(t, nil, serve(t, grpcServer)))
		for range 2 {
			testkit.Must(caller.Check(t.Context(), &health.HealthCheckRequest{}))
			if _, err := testkit.Must(caller.Watch(t.Context(), &health.HealthCheckRequest{})).Recv(); err != io.EOF {
				t.Fatal(err)
			}
		}
		if len(agent.Lines("acquire")) != 8 || len(agent.Numbers("acquire", 6)) != 4 {
			t.Error("only the second call of each request should have progress:", agent.Lines("acquire"))
		}
	})
}

type idleStream struct{ grpc.ServerStream }

func (idleStream) Context() context.Context { return context.Background() }

func TestAServerNamesTheServicesThatItHandles(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		for _, call := range []struct {
			method string
			server any // Nil in a handler of unknown services.
			err    error
		}{
			{"/grpc.health.v1.Health/Watch", t, nil},
			{"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", t, nil},
			{"/shop.Unknown/Get", nil, io.EOF},
			{"/shop.Generic/Get", nil, nil},
			{"/shop.Orders/List", t, io.EOF},
		} {
			info, handle := &grpc.StreamServerInfo{FullMethod: call.method}, func(any, grpc.ServerStream) error { return call.err }
			if err := (breakerdgrpc.Interceptors{Client: client}).StreamServer(call.server, idleStream{}, info, handle); err != call.err {
				t.Error(call.method, err)
			}
		}
		testkit.WaitFor(t, "two names", func() bool {
			return fmt.Sprint(agent.Lines("serves")) == "[[serves shop.Generic] [serves shop.Orders]]"
		})
	})
}
