package breakerd

import (
	"io"
	"net/http"

	"example.com/breakerd/internal/base"
)

// smallBody is the size up to which a socket accepts a request without waiting.
const smallBody = 16 << 10

// upload is the body of a request. Its errors and its pauses are the caller's.
type upload struct {
	io.ReadCloser
	exchange *exchange
	isClosed bool
	hasPiece bool
}

// watchUpload leaves a small body in memory as it is, because net/http sends that in one packet with the headers.
func (e *exchange) watchUpload(request *http.Request) {
	_, isBuffer := request.Body.(io.WriterTo)
	getBody := request.GetBody
	if isBuffer && getBody != nil && request.ContentLength > 0 && request.ContentLength <= smallBody {
		return
	}
	request.Body = e.asUpload(request.Body)
	if getBody != nil {
		request.GetBody = func() (io.ReadCloser, error) {
			body, err := getBody()
			e.locked(func() { e.sourceErr = err })
			return e.asUpload(body), err
		}
	}
}

func (e *exchange) asUpload(body io.ReadCloser) io.ReadCloser {
	if body == nil || body == http.NoBody {
		return body
	}
	return &upload{ReadCloser: body, exchange: e}
}

func (u *upload) Read(buffer []byte) (int, error) {
	u.record(false, nil)
	n, err := u.ReadCloser.Read(buffer)
	u.record(true, err)
	// The first piece is read before anything is sent.
	if n > 0 && u.hasPiece {
		u.exchange.traffic.Hear(now())
	}
	u.hasPiece = u.hasPiece || n > 0
	return n, err
}

func (u *upload) record(isWaiting bool, err error) {
	e := u.exchange
	e.locked(func() {
		// The transport closes the body if the service fails, which makes a pending read fail too.
		if err != nil && err != io.EOF && !u.isClosed {
			e.sourceErr = err
		}
		if !e.hasResponded {
			e.turn(isWaiting)
		}
	})
}

func (u *upload) Close() error {
	u.exchange.locked(func() { u.isClosed = true })
	return u.ReadCloser.Close()
}

// download is the body of a response. It ends the call.
type download struct {
	io.ReadCloser
	exchange *exchange
	isStream bool
}

func (d *download) Read(buffer []byte) (int, error) {
	d.turn(true)
	n, err := d.ReadCloser.Read(buffer)
	if n > 0 {
		if !d.isStream {
			d.exchange.traffic.Hear(now())
		}
		d.exchange.stream.noteData()
	}
	if err != nil && err != io.EOF {
		return n, d.exchange.fail(err, "connection_closed")
	}
	if err == io.EOF {
		d.exchange.stream.end(streamComplete)
	}
	d.turn(false)
	// The context may have ended during this read.
	if err == io.EOF || d.exchange.request.Context().Err() != nil {
		d.exchange.endIfUnread()
	}
	if err == io.EOF {
		d.exchange.release()
	}
	return n, err
}

func (d *download) turn(isWaiting bool) {
	e := d.exchange
	e.locked(func() {
		e.turn(isWaiting)
		base.SetTimer(e.timeout, isWaiting && !d.isStream, e.permit.terms.timeout)
	})
}

// Close is a success, unless it interrupts a read that has stalled.
func (d *download) Close() error {
	e := d.exchange
	e.stream.end(streamClosed)
	e.locked(func() {
		switch {
		case e.closedAs != "":
		case e.interrupt(Abandoned) && !d.isStream:
			e.closedAs = Abandoned
		default:
			e.closedAs = Cancelled
		}
	})
	defer e.release()
	return d.ReadCloser.Close()
}

// endIfUnread counts the call by its response, unless the caller is waiting for the body.
func (e *exchange) endIfUnread() {
	e.locked(func() {
		if !e.pace.isWaiting {
			e.stream.end(streamClosed)
			e.end(Outcome{Result: Success})
		}
	})
}
