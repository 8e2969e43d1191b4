package breakerdgrpc

import (
	"context"

	"example.com/breakerd/internal/scope"
	"google.golang.org/grpc"
)

// ServerOptions returns the options that install both server interceptors. They give each call its own request scope, as
// [example.com/breakerd.WithRequest] does, until its handler returns.
func (i Interceptors) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(i.UnaryServer), grpc.ChainStreamInterceptor(i.StreamServer)}
}

// UnaryServer is a [grpc.UnaryServerInterceptor].
func (i Interceptors) UnaryServer(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	ctx, end := serve(ctx)
	defer end()
	return handle(ctx, request)
}

// StreamServer is a [grpc.StreamServerInterceptor]. The whole stream is one request.
func (i Interceptors) StreamServer(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, end := serve(stream.Context())
	defer end()
	return handle(server, &scopedStream{stream, ctx})
}

func serve(ctx context.Context) (context.Context, func()) {
	return scope.Serve(ctx, grpc.ServerTransportStreamFromContext(ctx))
}

type scopedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *scopedStream) Context() context.Context { return s.ctx }
