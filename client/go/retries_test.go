package breakerd_test

import (
	"context"
	"io"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// retriesOfPay has been asked once, so that its calls are followed.
func retriesOfPay(t *testing.T, state string) (*breakerd.Client, breakerd.Retries) {
	_, client := testkit.Connect(t, testkit.Policy{State: state})
	retries := breakerd.Retries{Service: client.Service("pay"), FirstWait: time.Microsecond}
	retries.Allows(context.Background(), fail(context.Background(), retries.Service, io.EOF))
	return client, retries
}

func TestRetriesAreEarnedOnlyWhileTheyHelp(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx := context.Background()
		for _, each := range []struct {
			state, inner string
			first, retry error
			want         int
		}{
			{"closed", "pay", statusError(500), nil, 30},
			{"closed", "pay/charge", statusError(500), nil, 30},
			{"closed", "pay", statusError(500), statusError(500), 3},
			{"closed", "pay", statusError(503), nil, 0},
			{"closed", "pay", statusError(429), nil, 0},
			{"closed", "pay", context.DeadlineExceeded, nil, 0},
			{"closed", "pay", breakerd.WithOutcome(io.EOF, breakerd.Outcome{Result: breakerd.Failure, RetryAfter: 1}), nil, 0},
			{"ramping", "pay", statusError(500), nil, 0},
		} {
			client, retries := retriesOfPay(t, each.state)
			call := func(answer error) error {
				_, err := breakerd.Do(ctx, retries.Service, func(ctx context.Context) (int, error) {
					return 0, fail(ctx, client.Service(each.inner), answer)
				})
				return err
			}
			got := 0
			for range 30 {
				_ = call(nil)
				if err := call(each.first); retries.Allows(ctx, err) {
					got++
					time.Sleep(retries.Wait(1, err))
					_ = call(each.retry)
				}
			}
			if got != each.want {
				t.Errorf("%v: %d retries", each, got)
			}
		}
	})
}

func TestSlowFailureGetsNoEarnedRetry(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx := context.Background()
		_, retries := retriesOfPay(t, "closed")
		_ = fail(ctx, retries.Service, nil)
		for took, want := range map[time.Duration]bool{0: true, 300 * time.Millisecond: false} {
			_, err := breakerd.Do(ctx, retries.Service, func(context.Context) (int, error) { time.Sleep(took); return 0, io.EOF })
			if retries.Allows(ctx, err) != want {
				t.Errorf("after %v, Allows should be %v", took, want)
			}
		}
	})
}
