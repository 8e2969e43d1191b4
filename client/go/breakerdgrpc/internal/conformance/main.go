// The application of the gRPC conformance cases. tests/system/conformance/grpc.rs describes its commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/breakerdgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

func main() {
	client := breakerd.New(breakerd.Options{Deadline: 10 * time.Second})
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if words := strings.Fields(lines.Text()); words[0] == "serve" {
			fmt.Println(serve(client, words[1]))
		} else {
			fmt.Println(call(client, words[1:]))
		}
	}
}

func call(client *breakerd.Client, words []string) string {
	address, method, kind, text := words[0], words[1], words[2], words[6]
	deadline, wait, cancelAfter := milliseconds(words[3]), milliseconds(words[4]), milliseconds(words[5])
	connection := dial(client.WithWait(wait), address)
	defer func() { _ = connection.Close() }()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if cancelAfter > 0 {
		time.AfterFunc(cancelAfter, cancel)
	}
	if deadline > 0 {
		ctx, cancel = context.WithTimeout(ctx, deadline)
		defer cancel()
	}
	messages, err := exchange(ctx, connection, method, kind, text)
	client.Flush()
	rejected := &breakerd.RejectedError{Code: "-"}
	errors.As(err, &rejected)
	return fmt.Sprintf("%d %d %s", status.Code(err), messages, rejected.Code)
}

func exchange(ctx context.Context, connection *grpc.ClientConn, method, kind, text string) (messages int, _ error) {
	if kind == "unary" {
		if err := connection.Invoke(ctx, method, text, new(string)); err != nil {
			return 0, err
		}
		return 1, nil
	}
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ClientStreams: kind != "server", ServerStreams: kind != "client"}, method)
	if err != nil {
		return 0, err
	}
	// RecvMsg returns the status of a stream that has failed.
	_, _ = stream.SendMsg(text), stream.CloseSend()
	for ; ; messages++ {
		if err := stream.RecvMsg(new(string)); err == io.EOF {
			return messages, nil
		} else if err != nil {
			return messages, err
		}
	}
}

func serve(client *breakerd.Client, address string) (port int) {
	stock := dial(client, address)
	getTwice := func(ctx context.Context, request any) (any, error) {
		var reply string
		for range 2 {
			if err := stock.Invoke(ctx, "/shop.Stock/Get", request, &reply); err != nil {
				return nil, err
			}
		}
		return reply, nil
	}
	server := grpc.NewServer(append(breakerdgrpc.Interceptors{Client: client}.ServerOptions(), grpc.ForceServerCodec(textCodec{}))...)
	for service, method := range map[string]string{"shop.Orders": "Get", "grpc.health.v1.Health": "Check"} {
		handle := func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			var request string
			if err := decode(&request); err != nil {
				return nil, err
			}
			return intercept(ctx, request, &grpc.UnaryServerInfo{FullMethod: "/" + service + "/" + method}, getTwice)
		}
		server.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: []grpc.MethodDesc{{MethodName: method, Handler: handle}}}, nil)
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() { panic(server.Serve(listener)) }()
	return listener.Addr().(*net.TCPAddr).Port
}

func dial(client *breakerd.Client, address string) *grpc.ClientConn {
	return must(grpc.NewClient(address, append(breakerdgrpc.Interceptors{Client: client}.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.ForceCodec(textCodec{})))...))
}

// textCodec sends strings as they are.
type textCodec struct{}

func (textCodec) Name() string                        { return "proto" }
func (textCodec) Marshal(message any) ([]byte, error) { return []byte(message.(string)), nil }

func (textCodec) Unmarshal(data []byte, message any) error {
	*message.(*string) = string(data)
	return nil
}

func milliseconds(word string) time.Duration {
	return must(time.ParseDuration(word + "ms"))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
