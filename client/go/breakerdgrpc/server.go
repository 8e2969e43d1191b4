package breakerdgrpc

import (
	"context"
	"strings"

	"example.com/breakerd/internal/scope"
	"google.golang.org/grpc"
)

// ServerOptions returns the options that install both server interceptors. They give each call its own request scope,
// as [example.com/breakerd.WithRequest] does, until its handler returns. They also tell the agent which gRPC services
// this process handles, except for the health and reflection services. If callers guard this process under other
// service names, pass those names to [example.com/breakerd.Client.Serves].
func (i Interceptors) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(i.UnaryServer), grpc.ChainStreamInterceptor(i.StreamServer)}
}

// UnaryServer is a [grpc.UnaryServerInterceptor].
func (i Interceptors) UnaryServer(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	i.serves(info.FullMethod)
	ctx, end := serve(ctx)
	defer end()
	return handle(ctx, request)
}

// StreamServer is a [grpc.StreamServerInterceptor]. The whole stream is one request.
func (i Interceptors) StreamServer(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, end := serve(stream.Context())
	defer end()
	if server != nil {
		i.serves(info.FullMethod)
	}
	err := handle(server, &scopedStream{stream, ctx})
	// A [grpc.UnknownServiceHandler] gets any name that a caller makes up, so only a success shows that it serves one.
	if server == nil && err == nil {
		i.serves(info.FullMethod)
	}
	return err
}

func (i Interceptors) serves(method string) {
	name := serviceOf(method)
	if i.Client != nil && !strings.HasPrefix(name, "grpc.health.") && !strings.HasPrefix(name, "grpc.reflection.") {
		i.Client.Serves(name)
	}
}

func serve(ctx context.Context) (context.Context, func()) {
	return scope.Serve(ctx, grpc.ServerTransportStreamFromContext(ctx))
}

type scopedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *scopedStream) Context() context.Context { return s.ctx }
