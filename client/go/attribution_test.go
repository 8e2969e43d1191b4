package breakerd_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit/virtual"
)

var errNoAccess = errors.New("no access")

// isAnswered caches a result, and returns whether it answers the call. Otherwise the call must have evicted it.
func isAnswered(ctx context.Context, t *testing.T, call func(context.Context, *breakerd.Client) error) bool {
	t.Helper()
	fake := breakerd.NewFake()
	defer fake.Close()
	fake.CacheResponses("pay", time.Hour)
	do := func(ctx context.Context, call func(context.Context) error) bool {
		defer func() { _ = recover() }()
		answer, _ := breakerd.DoWithPolicy(ctx, fake.Service("pay"), breakerd.Fallback[string]{Key: "key"},
			func(ctx context.Context) (string, error) { return "salaries", call(ctx) })
		return answer.Source == breakerd.SourceCached
	}
	do(t.Context(), func(context.Context) error { return nil })
	isAnswered := do(ctx, func(ctx context.Context) error { return call(ctx, fake.Client) })
	if isKept := do(t.Context(), func(context.Context) error { return syscall.ECONNRESET }); isKept != isAnswered {
		t.Errorf("answered: %v, kept: %v", isAnswered, isKept)
	}
	return isAnswered
}

type stateError string

func (e stateError) Error() string    { return string(e) }
func (e stateError) SQLState() string { return string(e) }

func TestTheCacheAnswersOnlyAttributedErrors(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		lost := &net.OpError{Op: "read", Err: syscall.ECONNRESET}
		forbidden := breakerd.WithOutcome(errNoAccess, breakerd.OutcomeOfStatus(403, nil))
		for expected, group := range map[bool][]error{
			true: {
				fmt.Errorf("reading: %w", lost), fmt.Errorf("%w: %w", errors.New("down"), lost), errors.Join(lost, context.DeadlineExceeded),
				&net.DNSError{IsNotFound: true}, stateError("53300"), breakerd.WithOutcome(errNoAccess, breakerd.Outcome{Result: breakerd.Failure}),
			},
			false: {
				errNoAccess, os.ErrPermission, &os.PathError{Err: syscall.EACCES}, &url.Error{Op: "Get", Err: errNoAccess}, stateError("42501"),
				errors.Join(lost, errNoAccess), errors.Join(lost, forbidden), fmt.Errorf("%w after %w", os.ErrPermission, lost),
			},
		} {
			for _, err := range group {
				if isAnswered(t.Context(), t, func(context.Context, *breakerd.Client) error { return err }) != expected {
					t.Errorf("%v: expected %v", err, expected)
				}
			}
		}
	})
}

func TestALateDenialAndAPanicEvict(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if isAnswered(ctx, t, func(ctx context.Context, _ *breakerd.Client) error { <-ctx.Done(); return errNoAccess }) {
			t.Error("a denial after the deadline is answered")
		}
		if isAnswered(t.Context(), t, func(context.Context, *breakerd.Client) error { panic(errNoAccess) }) {
			t.Error("a panic is answered")
		}
	})
}

func TestTheCacheAnswersTheFailuresOfNetHTTP(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		server := serve(t, "http", http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
			if status, err := strconv.Atoi(request.URL.Path[1:]); err == nil {
				response.WriteHeader(status)
				return
			} else if request.URL.Path == "/silent" {
				<-request.Context().Done()
				return
			}
			connection, _, _ := http.NewResponseController(response).Hijack()
			answers := map[string]string{"/cut": "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut", "/garbage": "garbage\r\n\r\n"}
			_, _ = io.WriteString(connection, answers[request.URL.Path])
			_ = connection.Close()
		}))
		base := inMemory()
		base.TLSClientConfig.RootCAs = x509.NewCertPool()
		untrusted, refusing := serve(t, "https", nil), "http://"+podRefusing+":80"
		targets := []string{untrusted, refusing, strings.Replace(server, "http", "https", 1)}
		for _, path := range []string{"/403", "/429", "/503", "/silent", "/cut", "/garbage", "/closed"} {
			targets = append(targets, server+path)
		}
		for _, target := range targets {
			for _, isGuarded := range []bool{false, true} {
				get := func(ctx context.Context, client *breakerd.Client) error {
					web := &http.Client{Transport: base, Timeout: time.Second}
					if !isGuarded {
						return readDocument(ctx, web, target)
					}
					// Only the transport then knows why the call has failed.
					web.Transport = &breakerd.Transport{Client: client, Base: base}
					return errors.New(readDocument(ctx, web, target).Error())
				}
				if isAnswered(t.Context(), t, get) == strings.HasSuffix(target, "/403") {
					t.Errorf("wrong answer for %s, guarded: %v", target, isGuarded)
				}
			}
		}
	})
}

func readDocument(ctx context.Context, web *http.Client, target string) error {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusForbidden {
		return errNoAccess
	} else if response.StatusCode != http.StatusOK {
		return breakerd.WithOutcome(errors.New(response.Status), breakerd.OutcomeOfStatus(response.StatusCode, response.Header))
	}
	_, err = io.ReadAll(response.Body)
	return err
}
