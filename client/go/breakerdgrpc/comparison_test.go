package breakerdgrpc_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

type message = health.HealthCheckRequest

// mirror answers with all that it has received.
func mirror(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	received, _ := metadata.FromIncomingContext(stream.Context())
	stream.SetTrailer(metadata.Pairs("seen", fmt.Sprint(method, received)))
	switch method {
	case "/shop/Missing":
		return testkit.Must(status.New(codes.NotFound, "gone").WithDetails(&message{Service: "detail"})).Err()
	case "/shop/Down":
		return status.Error(codes.Unavailable, "down")
	case "/shop/Silent":
		<-stream.Context().Done()
	}
	_ = stream.SetHeader(metadata.Pairs("a", "b"))
	var next, all message
	for stream.RecvMsg(&next) == nil {
		if all.Service += next.Service; method == "/shop/Echo" {
			_ = stream.SendMsg(&next)
		}
	}
	return stream.SendMsg(&all)
}

// caller records what it sees of a mirror.
type caller struct {
	*grpc.ClientConn
	ctx            context.Context
	cancel, expire func()
	seen           string
}

func newCaller(t *testing.T, client *breakerd.Client) *caller {
	address := serve(t, grpc.NewServer(grpc.UnknownServiceHandler(mirror)))
	c := &caller{ClientConn: connect(t, client, address, grpc.WithAuthority("shop"))}
	c.ctx, c.expire = testkit.Deadline(context.Background())
	c.ctx, c.cancel = context.WithCancel(metadata.AppendToOutgoingContext(c.ctx, "user", "ann"))
	t.Cleanup(c.cancel)
	c.invoke("Join", "connect")
	return c
}

func (c *caller) note(values ...any) { c.seen += fmt.Sprintln(values...) }

func (c *caller) invoke(method, text string, options ...grpc.CallOption) {
	var reply message
	var header, trailer metadata.MD
	err := c.Invoke(c.ctx, "/shop/"+method, &message{Service: text}, &reply, append(options, grpc.Header(&header), grpc.Trailer(&trailer))...)
	c.note(reply.Service, err, status.Convert(err).Details(), header, trailer)
}

func (c *caller) open(method string, description *grpc.StreamDesc, texts ...string) grpc.ClientStream {
	stream := testkit.Must(c.NewStream(c.ctx, description, "/shop/"+method))
	for _, text := range texts {
		c.note(stream.SendMsg(&message{Service: text}))
	}
	return stream
}

func (c *caller) finish(stream grpc.ClientStream) {
	c.note(stream.CloseSend())
	c.note(stream.Header())
	var err error
	for err == nil {
		var reply message
		err = stream.RecvMsg(&reply)
		c.note(reply.Service, err, err == io.EOF)
	}
	c.note(stream.Trailer())
}

// The cases follow the documentation of ClientConn.Invoke, ClientConn.NewStream and ClientStream.
func TestInterceptorsChangeNothing(t *testing.T) {
	up, down := &grpc.StreamDesc{ClientStreams: true}, &grpc.StreamDesc{ServerStreams: true}
	both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	for _, row := range []struct {
		name, results string
		run           func(*caller)
	}{
		{"options", "success", func(c *caller) {
			c.invoke("Join", "a", grpc.WaitForReady(true), grpc.OnFinish(func(err error) { c.note(err) }))
		}},
		{"statuses", "ignored failure", func(c *caller) { c.invoke("Missing", ""); c.invoke("Down", "") }},
		{"invalid message", "ignored", func(c *caller) { c.invoke("Silent", "\xff") }},
		{"oversized message", "ignored", func(c *caller) { c.invoke("Silent", strings.Repeat("a", 9), grpc.MaxCallSendMsgSize(1)) }},
		{"invalid metadata", "ignored", func(c *caller) { c.ctx = metadata.AppendToOutgoingContext(c.ctx, "a", "\n"); c.invoke("Join", "") }},
		{"cancelled before", "cancelled", func(c *caller) { c.cancel(); c.invoke("Silent", "") }},
		{"cancelled wait", "abandoned", func(c *caller) { time.AfterFunc(2*testkit.Stall, c.cancel); c.invoke("Silent", "") }},
		{"deadline", "timeout", func(c *caller) { time.AfterFunc(2*testkit.Stall, c.expire); c.invoke("Silent", "") }},
		{"server stream", "success", func(c *caller) { c.finish(c.open("Echo", down, "a")) }},
		{"client stream", "success", func(c *caller) { c.finish(c.open("Join", up, "a", "b")) }},
		{"bidirectional stream", "success", func(c *caller) { c.finish(c.open("Echo", both, "a", "b")) }},
		{"status that is read late", "failure", func(c *caller) { s := c.open("Down", down, "a"); time.Sleep(testkit.Stall); c.finish(s) }},
		{"cancelled upload", "cancelled", func(c *caller) { s := c.open("Silent", up, "a"); time.Sleep(testkit.Stall); c.cancel(); c.finish(s) }},
		{"cancelled download", "success", func(c *caller) { c.note(c.open("Echo", both, "a").RecvMsg(&message{})); c.cancel() }},
		{"dropped until the deadline", "success", func(c *caller) { c.note(c.open("Echo", both, "a").RecvMsg(&message{})); c.expire() }},
		{"closed connection", "success", func(c *caller) { c.note(c.open("Echo", both, "a").RecvMsg(&message{}), c.Close()) }},
		{"connection that closed before the call", "cancelled cancelled", func(c *caller) {
			c.note(c.Close())
			c.invoke("Join", "a")
			c.note(c.NewStream(c.ctx, both, "/shop/Echo"))
		}},
		{"hang after an upload", "timeout", func(c *caller) { s := c.open("Silent", up, "a"); time.AfterFunc(testkit.Stall, c.expire); c.finish(s) }},
	} {
		testkit.Compare(t, row.name, "success "+row.results, func(t *testing.T, client *breakerd.Client) string {
			c := newCaller(t, client)
			row.run(c)
			return c.seen
		})
	}
}

func TestIgnoredStatusHasItsKind(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		c := newCaller(t, client)
		c.invoke("Missing", "")
		c.finish(c.open("Missing", &grpc.StreamDesc{ServerStreams: true}, "a"))
		c.invoke("Silent", "\xff")
		testkit.ExpectResults(t, agent, client, "success ignored ignored ignored")
		if got := agent.Reports(); got[1].Kind != "grpc_5" || got[2].Kind != "grpc_5" || got[3].Kind != "" {
			t.Error(got)
		}
	})
}
