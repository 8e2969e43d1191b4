package balance

// Tells net/http's dialer from a program's own. Go cannot compare functions, and remembering the default one at start-up
// would trust whatever an earlier package has put there. So this file reads the receiver of the method value.

import (
	"context"
	"net"
	"net/http"
	"reflect"
	"time"
	"unsafe"
)

type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// StandIn is a further dialer that counts as the standard one. It is nil, except in tests with a network in memory.
var StandIn DialFunc

// StandardDialer returns nil if the transport has a dialer that differs from that of [http.DefaultTransport].
func StandardDialer(t *http.Transport) DialFunc {
	standard := &net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second}
	switch {
	case DialersOf(t) == [4]unsafe.Pointer{}:
		return new(net.Dialer).DialContext
	case DialersOf(t) != [4]unsafe.Pointer{closureOf(t.DialContext)}:
	case closureOf(t.DialContext) == closureOf(StandIn):
		return StandIn
	case reflect.ValueOf(t.DialContext).Pointer() != reflect.ValueOf(standard.DialContext).Pointer():
	case receiverOf(standard.DialContext) != standard: // The compiler has another layout.
	case reflect.DeepEqual(receiverOf(t.DialContext), standard):
		return t.DialContext
	}
	return nil
}

func DialersOf(t *http.Transport) [4]unsafe.Pointer {
	//nolint:staticcheck // net/http still uses the deprecated dialers.
	return [4]unsafe.Pointer{closureOf(t.DialContext), closureOf(t.DialTLSContext), closureOf(t.Dial), closureOf(t.DialTLS)}
}

func closureOf[F DialFunc | func(string, string) (net.Conn, error)](dial F) unsafe.Pointer {
	return *(*unsafe.Pointer)(unsafe.Pointer(&dial))
}

// receiverOf needs a method value of [net.Dialer].
func receiverOf(dial DialFunc) *net.Dialer {
	return (*struct {
		_        uintptr
		receiver *net.Dialer
	})(closureOf(dial)).receiver
}
