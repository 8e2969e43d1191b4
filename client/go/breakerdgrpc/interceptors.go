// Package breakerdgrpc has client interceptors that guard gRPC calls with breakerd, and the load balancing policy
// [BalancerName], which routes them around sick servers.
package breakerdgrpc

import (
	"context"
	"errors"
	"strings"
	"time"

	"example.com/breakerd"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Interceptors guard the calls of a gRPC client connection, and give each call that a server handles a request scope.
//
// A stream's latency is the time to its headers. A cancelled upload, and a message that is invalid or too large, do not
// count against the service.
type Interceptors struct {
	// Client decides the calls. It is required. To let calls wait, pass the result of [breakerd.Client.WithWait].
	Client *breakerd.Client
	// Name returns the service of a method such as "/shop.Payments/Charge". The default is "shop.Payments".
	Name func(connection *grpc.ClientConn, method string) string
}

// DialOptions returns the options that install both interceptors.
func (i Interceptors) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(i.Unary), grpc.WithChainStreamInterceptor(i.Stream)}
}

// Unary is a [grpc.UnaryClientInterceptor]. A rejection has the status Unavailable, and wraps a [*breakerd.RejectedError].
func (i Interceptors) Unary(
	ctx context.Context, method string, request, reply any, connection *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if i.Client == nil {
		return errNoClient
	}
	service := i.service(connection, method)
	route, isInvoked := service.Route(ctx), false
	_, err := breakerd.Do(ctx, service, func(ctx context.Context) (struct{}, error) {
		isInvoked = true
		return struct{}{}, invoke(withRoute(ctx, method, route), method, request, reply, connection, options...)
	})
	if isInvoked {
		return err
	}
	return withStatus(err)
}

// Stream is a [grpc.StreamClientInterceptor]. A stream may never end, so it counts as a success if it is still open a
// second after its response began. The policy's timeout does not apply, because a healthy stream may be silent. If the
// stream is a probe and gets no response within a second, its permit is returned, so that another call can be the
// probe.
func (i Interceptors) Stream(
	ctx context.Context, description *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if i.Client == nil {
		return nil, errNoClient
	}
	service := i.service(connection, method)
	permit, err := service.Acquire(ctx)
	if err != nil {
		return nil, withStatus(err)
	}
	call := &stream{permit: permit, began: time.Now()}
	// gRPC calls this however the stream ends, even if the application stops reading.
	options = append(options[:len(options):len(options)], grpc.OnFinish(call.end))
	err = errNotOpened
	defer func() {
		if err != nil {
			call.end(err)
		}
	}()
	ctx = withRoute(permit.Context(), method, service.StreamRoute(permit))
	if call.ClientStream, err = open(ctx, description, connection, method, options...); err != nil {
		return nil, err
	}
	call.locked(func() { call.isUploading = description.ClientStreams })
	permit.ExpectStreamOf(method)
	go call.awaitResponse()
	return call, nil
}

var errNoClient = status.Error(codes.FailedPrecondition, "breakerd: Interceptors.Client is nil")

// errNotOpened ends the call if another interceptor panics.
var errNotOpened = breakerd.WithOutcome(errors.New("the stream was not opened"), breakerd.Outcome{Result: breakerd.Failure, Kind: "panic"})

func (i Interceptors) service(connection *grpc.ClientConn, method string) *breakerd.Service {
	name := serviceOf(method)
	if i.Name != nil {
		return i.Client.ServiceNamedBy(func() string { return i.Name(connection, method) }, name)
	}
	return i.Client.Service(name)
}

func serviceOf(method string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	return name
}

// withStatus gives a status to the errors that do not come from gRPC.
func withStatus(err error) error {
	if rejected, ok := err.(*breakerd.RejectedError); ok {
		return rejection{rejected}
	}
	if err == context.Canceled || err == context.DeadlineExceeded {
		return status.FromContextError(err).Err()
	}
	return err
}

type rejection struct {
	*breakerd.RejectedError
}

func (r rejection) Unwrap() error              { return r.RejectedError }
func (r rejection) GRPCStatus() *status.Status { return status.New(codes.Unavailable, r.Error()) }
