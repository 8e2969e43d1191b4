package breakerd

import (
	"io"
	"net"
	"net/http"
	"sync"
)

// heldBody lends a body without GetBody to one attempt. If that gets a retired connection, the body stays unread and
// open for the next. The unexported methods accept a nil receiver.
type heldBody struct {
	source io.ReadCloser

	mutex                     sync.Mutex
	isBlocked, isCloseDue     bool
	isHandedOver, isTakenBack bool
}

// holdBody returns nil if the request can be repeated as it is.
func holdBody(request *http.Request) *heldBody {
	if !hasBody(request) || request.GetBody != nil {
		return nil
	}
	return &heldBody{source: request.Body}
}

func (b *heldBody) Read(buffer []byte) (int, error) {
	b.mutex.Lock()
	if b.isBlocked || b.isTakenBack {
		b.mutex.Unlock()
		return 0, net.ErrClosed
	}
	b.isHandedOver, b.isCloseDue = true, false
	b.mutex.Unlock()
	return b.source.Read(buffer)
}

func (b *heldBody) Close() error {
	b.mutex.Lock()
	isHandedOver := b.isHandedOver
	b.isCloseDue = !isHandedOver
	b.mutex.Unlock()
	if isHandedOver {
		return b.source.Close()
	}
	return nil
}

func (b *heldBody) setBlocked(isBlocked bool) {
	if b != nil {
		b.mutex.Lock()
		defer b.mutex.Unlock()
		b.isBlocked = isBlocked
	}
}

func (b *heldBody) isIntact() bool {
	if b == nil {
		return true
	}
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return !b.isHandedOver
}

// takeBack returns false if the attempt has read from the body.
func (b *heldBody) takeBack() bool {
	if b == nil {
		return true
	}
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.isTakenBack = !b.isHandedOver
	return b.isTakenBack
}

// handOver leaves the body to the last attempt.
func (b *heldBody) handOver() {
	if b == nil {
		return
	}
	b.mutex.Lock()
	isCloseDue := b.isCloseDue
	b.isHandedOver = true
	b.mutex.Unlock()
	if isCloseDue {
		_ = b.source.Close()
	}
}
