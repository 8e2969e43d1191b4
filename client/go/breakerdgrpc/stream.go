package breakerdgrpc

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"example.com/breakerd"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// establishedAfter is how long a stream stays open after its headers before it counts as a success.
const establishedAfter = time.Second

// stream reports a streaming call. It records whether the caller waits, which tells a hang from the caller's own act.
type stream struct {
	grpc.ClientStream
	permit *breakerd.Permit
	began  time.Time

	mutex        sync.Mutex
	isUploading  bool      // The caller may send more messages.
	sendingSince time.Time // Zero outside SendMsg.
	receivers    int
	established  *time.Timer // Nil before the response.
	hasEnded     bool
}

// SendMsg still counts as waiting after an error, because gRPC may call end later. So do RecvMsg and Header.
func (s *stream) SendMsg(message any) error {
	s.locked(func() { s.sendingSince = time.Now() })
	err := s.ClientStream.SendMsg(message)
	if err == nil {
		s.locked(func() { s.sendingSince = time.Time{} })
	}
	return err
}

func (s *stream) RecvMsg(message any) error {
	s.beforeEnd(func() { s.receivers++ })
	err := s.ClientStream.RecvMsg(message)
	if err == nil {
		s.locked(func() { s.receivers--; s.respond() })
	} else {
		s.end(err)
	}
	return err
}

func (s *stream) Header() (metadata.MD, error) {
	s.beforeEnd(func() { s.receivers++ })
	header, err := s.ClientStream.Header()
	if header != nil {
		s.locked(func() { s.receivers--; s.respond() })
	}
	return header, err
}

func (s *stream) CloseSend() error {
	s.beforeEnd(func() { s.isUploading = false })
	return s.ClientStream.CloseSend()
}

// awaitResponse returns at the latest when the stream ends.
func (s *stream) awaitResponse() {
	if header, _ := s.ClientStream.Header(); header != nil {
		s.locked(s.respond)
	}
}

func (s *stream) respond() {
	if s.established == nil && !s.hasEnded {
		s.permit.Responded()
		s.established = time.AfterFunc(establishedAfter, func() { s.end(nil) })
	}
}

func (s *stream) end(err error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.hasEnded = true
	hasResponded := s.established != nil
	if hasResponded {
		s.established.Stop()
	}
	code := status.Code(err)
	isCallersAct := (code == codes.Canceled || code == codes.DeadlineExceeded && s.isPastDeadline()) && !s.isWaiting()
	var rejected *breakerd.RejectedError
	switch {
	// A caller that stops reading a response has been served.
	case err == nil || errors.Is(err, io.EOF) || hasResponded && (code == codes.Canceled || isCallersAct):
		s.permit.Established()
	case s.isUploading && isCallersAct, code == codes.Canceled && errors.As(context.Cause(s.permit.Context()), &rejected):
		s.permit.Report(breakerd.Outcome{Result: breakerd.Cancelled})
	default:
		s.permit.ReportError(err)
	}
}

// isWaiting returns whether the caller waits for a message, or for a send that is slower than flow control explains.
func (s *stream) isWaiting() bool {
	return s.receivers > 0 || !s.sendingSince.IsZero() && time.Since(s.sendingSince) > min(s.sendingSince.Sub(s.began), time.Second)
}

func (s *stream) isPastDeadline() bool {
	deadline, hasDeadline := s.permit.Context().Deadline()
	return s.permit.Context().Err() == context.DeadlineExceeded || hasDeadline && time.Until(deadline) <= 0
}

// beforeEnd ignores what the caller does after its context has ended, such as fetching the status.
func (s *stream) beforeEnd(change func()) {
	if s.permit.Context().Err() == nil && !s.isPastDeadline() {
		s.locked(change)
	}
}

func (s *stream) locked(change func()) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	change()
}
