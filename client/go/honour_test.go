package breakerd_test

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func expectRejectionAfter(ctx context.Context, t *testing.T, service *breakerd.Service, want int) {
	t.Helper()
	calls := 0
	for calls < 100 && fail(ctx, service, io.EOF) == io.EOF {
		calls++
	}
	if calls != want {
		t.Errorf("%d calls before a rejection, want %d", calls, want)
	}
}

func holdPermit(t *testing.T, service *breakerd.Service) context.Context {
	permit := testkit.Must(service.Acquire(context.Background()))
	t.Cleanup(func() { permit.Report(breakerd.Outcome{Result: breakerd.Success}) })
	return permit.Context()
}

func TestOuterPermitOutlastsTripForTenFailuresInARow(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		local := breakerd.New(breakerd.Options{
			Socket: t.TempDir() + "/absent", LocalBreaker: &breakerd.LocalBreaker{Failures: 1, Wait: time.Hour},
			Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		defer local.Close()
		fake := breakerd.NewFake()
		fake.OpenAfter("pay", 1)
		for _, pay := range []*breakerd.Service{local.Service("pay"), fake.Service("pay")} {
			ctx := holdPermit(t, pay)
			_, _ = fail(ctx, pay, io.EOF), fail(ctx, pay, io.EOF)
			inner := testkit.Must(pay.Acquire(ctx))
			expectRejectionAfter(ctx, t, pay, 0)
			inner.Report(breakerd.Outcome{Result: breakerd.Success})
			expectRejectionAfter(ctx, t, pay, 10)
		}
	})
}

func TestInnerJobNeitherWaitsNorRetriesButObeysOperator(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{Permits: true})
		job := client.Service("pay").WithWait(time.Hour)
		ctx := holdPermit(t, job)
		agent.Set(testkit.Policy{Permits: true, Holds: true})
		for _, want := range []bool{true, false} {
			if err := fail(ctx, job, io.EOF); err != io.EOF || (breakerd.Retries{Service: job}).Allows(ctx, err) != want {
				t.Error(err, want)
			}
		}
		agent.Set(testkit.Policy{State: "forced_open"})
		expectRejectionAfter(ctx, t, client.Service("pay"), 0)
		testkit.ExpectResults(t, agent, client, "failure failure")
	})
}

func TestCallAfterTenFailuresAsksAgent(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		agent, client := testkit.Connect(t, testkit.Policy{})
		ctx, pay := context.Background(), client.Service("pay")
		_, _ = fail(ctx, pay, io.EOF), fail(ctx, pay, nil)
		agent.Set(testkit.Policy{State: "forced_open"})
		expectRejectionAfter(ctx, t, pay, 10)
		expectRejectionAfter(ctx, t, pay, 10)
	})
}
