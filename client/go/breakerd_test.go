package breakerd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit/virtual"
)

type statusError int

func (e statusError) Error() string   { return http.StatusText(int(e)) }
func (e statusError) StatusCode() int { return int(e) }

func results(fake *breakerd.Fake, service string) (text string) {
	for _, outcome := range fake.Outcomes(service) {
		text += string(outcome.Result) + " "
	}
	return text
}

func TestErrorsAreClassifiedByWhatTheyWrap(t *testing.T) {
	refused, noRoute := &net.OpError{Err: syscall.ECONNREFUSED}, &net.OpError{Err: syscall.ENETUNREACH}
	connect, own := breakerd.Outcome{Result: breakerd.Failure, Kind: "connect"}, breakerd.Outcome{Result: breakerd.Failure, Kind: "connect", OwnFault: true}
	for err, want := range map[error]breakerd.Outcome{
		refused: connect,
		noRoute: own,
		errors.Join(context.Canceled, &breakerd.RejectedError{}): {Result: breakerd.Cancelled},
		errors.Join(refused, &breakerd.RejectedError{}):          connect,
		&url.Error{Err: &net.DNSError{IsTimeout: true}}:          own,
		errors.Join(noRoute, context.Canceled, refused):          connect,
		context.Canceled:         {Result: breakerd.Abandoned},
		context.DeadlineExceeded: {Result: breakerd.Timeout},
		statusError(404):         {Result: breakerd.Ignored},
		statusError(429):         {Result: breakerd.Throttled, Kind: "http_429"},
		breakerd.WithOutcome(refused, breakerd.Outcome{Result: breakerd.Ignored}): {Result: breakerd.Ignored},
	} {
		if got := breakerd.OutcomeOfError(fmt.Errorf("lookup: %w", err)); got != want {
			t.Errorf("%v: %v", err, got)
		}
	}
}

func TestRetryAfterIsSecondsOrDate(t *testing.T) {
	for value, ms := range map[string]int64{"2": 2000, " 0.5": 500, "Sun, 06 Nov 1994 08:49:40 GMT": 3000, "soon": 0, "-1": 0} {
		header := http.Header{"Retry-After": {value}, "Date": {"Sun, 06 Nov 1994 08:49:37 GMT"}}
		if got := breakerd.OutcomeOfStatus(429, header).RetryAfter; got.Milliseconds() != ms {
			t.Errorf("%q: %v", value, got)
		}
	}
}

func TestFallbackAnswersFailuresAndRejectionsOnly(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		fallsBack := func(err error) bool {
			call := func(context.Context) (bool, error) { return false, err }
			result, _ := breakerd.DoWithFallback(context.Background(), fake.Service("pay"), call, func(error) (bool, error) { return true, nil })
			return result
		}
		if fallsBack(nil) || fallsBack(statusError(404)) || fallsBack(context.Canceled) || !fallsBack(statusError(503)) {
			t.Error(results(fake, "pay"))
		}
		if fake.OpenBreaker("pay"); !fallsBack(nil) {
			t.Error("a rejection has no fallback")
		}
	})
}

func TestPanicIsFailure(t *testing.T) {
	fake := breakerd.NewFake()
	defer func() {
		if recover() == nil || results(fake, "pay") != "failure " {
			t.Error(results(fake, "pay"))
		}
	}()
	_, _ = breakerd.Do(context.Background(), fake.Service("pay"), func(context.Context) (int, error) { panic("bug") })
}

func TestAbortedHandlerIsNoFailure(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		defer func() {
			if reason := recover(); reason != http.ErrAbortHandler || results(fake, "pay") != "" {
				t.Error(reason, results(fake, "pay"))
			}
		}()
		_ = fail(context.Background(), fake.Service("pay"), fmt.Errorf("proxy: %w", http.ErrAbortHandler))
		_, _ = breakerd.Do(context.Background(), fake.Service("pay"), func(context.Context) (int, error) { panic(http.ErrAbortHandler) })
	})
}

func TestConcurrentInnerCallsCountEach(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		pay := fake.Service("pay")
		_, _ = breakerd.Do(context.Background(), pay, func(ctx context.Context) (int, error) {
			var calls sync.WaitGroup
			for range 50 {
				calls.Go(func() { _, _ = breakerd.Do(ctx, pay, func(context.Context) (int, error) { return 0, nil }) })
			}
			calls.Wait()
			return 0, nil
		})
		if got := len(fake.Outcomes("pay")); got != 50 {
			t.Error(got)
		}
	})
}

func TestTimeoutOfHTTPClientIsTimeout(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		server := serve(t, "http", http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) { <-request.Context().Done() }))
		fake := breakerd.NewFake()
		client := &http.Client{Transport: &breakerd.Transport{Client: fake.Client, Base: inMemory()}, Timeout: 20 * time.Millisecond}
		if _, err := client.Get(server); err == nil || results(fake, hostOf(server)) != "timeout " {
			t.Error(err, results(fake, hostOf(server)))
		}
	})
}

func TestUnsentOutcomesAreBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
		client := breakerd.New(breakerd.Options{Socket: filepath.Join(t.TempDir(), "none"), Logger: quiet})
		defer client.Close()
		for range 20_000 {
			_, _ = breakerd.Do(context.Background(), client.Service("pay"), func(context.Context) (int, error) { return 0, io.EOF })
		}
		if got := client.Counters(); got.Unguarded != 20_000 || got.OutcomesLost < 20_000-16_384 {
			t.Error(got)
		}
	})
}

func TestTheCallersOwnErrorsAreNoFailures(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake, sibling := breakerd.NewFake(), errors.New("another goroutine failed")
		ctx, cancel := context.WithCancelCause(context.Background())
		call := func(ctx context.Context) (int, error) { cancel(sibling); return 0, context.Cause(ctx) }
		_, err := breakerd.DoWithFallback(ctx, fake.Service("pay"), call, func(error) (int, error) { return 0, nil })
		if !errors.Is(err, sibling) {
			t.Errorf("the fallback has hidden the cancellation: %v", err)
		}
		request := httptest.NewRequest(http.MethodGet, "http://pay/", nil)
		request.Header.Set("X", "a\n")
		if _, err = (&breakerd.Transport{Client: fake.Client, Base: inMemory()}).RoundTrip(request); err == nil {
			t.Error("an invalid header was sent")
		}
		if got := results(fake, "pay"); got != "abandoned " {
			t.Errorf("the outcomes are %q", got)
		}
	})
}

func TestRejectionThatCancelsItsSiblingsIsNoCall(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		fake := breakerd.NewFake()
		pay := fake.Service("pay")
		_, _ = breakerd.Do(context.Background(), pay, func(ctx context.Context) (int, error) {
			_, _ = breakerd.Do(ctx, pay, func(context.Context) (int, error) { return 0, context.Canceled })
			return 0, &breakerd.RejectedError{}
		})
		if got := results(fake, "pay"); got != "" {
			t.Error(got)
		}
	})
}

func TestUnreadBodyIsSuccessWhenItsContextEnds(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		server := serve(t, "http", http.HandlerFunc(func(writer http.ResponseWriter, _ *http.Request) { _, _ = writer.Write([]byte("ok")) }))
		fake := breakerd.NewFake()
		ctx, cancel := context.WithCancel(context.Background())
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, server, nil)
		_, err := (&breakerd.Transport{Client: fake.Client, Base: inMemory()}).RoundTrip(request)
		cancel()
		synctest.Wait()
		if got := results(fake, request.Host); err != nil || got != "success " {
			t.Error(got, err)
		}
	})
}
