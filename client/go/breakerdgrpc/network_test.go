package breakerdgrpc_test

import (
	"context"
	"net"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/breakerdgrpc"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// serve runs a server until the end of the test, and returns its address.
func serve(t *testing.T, server *grpc.Server) string {
	listener := testkit.Must(testkit.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// connect reaches such servers. With a nil client, it installs no interceptors.
func connect(t *testing.T, client *breakerd.Client, target string, options ...grpc.DialOption) *grpc.ClientConn {
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if virtual.IsRunning() {
		dialer := func(ctx context.Context, address string) (net.Conn, error) { return virtual.Dial(ctx, "tcp", address) }
		options = append(options, grpc.WithContextDialer(dialer))
	}
	if client != nil {
		options = append(options, breakerdgrpc.Interceptors{Client: client}.DialOptions()...)
	}
	connection := testkit.Must(grpc.NewClient(target, options...))
	t.Cleanup(func() { _ = connection.Close() })
	return connection
}
