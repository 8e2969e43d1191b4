//go:build system

// Package drivers tests real database drivers, a retry library and OpenTelemetry. Its system tests need tests/scripts/with-databases.
package drivers

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
)

var background = context.Background()

type call = func(context.Context) error

func portOf(t *testing.T, variable string) string {
	port := os.Getenv(variable)
	if port == "" {
		t.Fatal(variable, "is not set; run this test with tests/scripts/with-databases")
	}
	return port
}

// brokenPorts returns a port that refuses connections, and one that never answers.
func brokenPorts(t *testing.T) (refusing, hanging string) {
	closed, open := testkit.Must(net.Listen("tcp", "127.0.0.1:0")), testkit.Must(net.Listen("tcp", "127.0.0.1:0"))
	_, refusing, _ = net.SplitHostPort(closed.Addr().String())
	_, hanging, _ = net.SplitHostPort(open.Addr().String())
	_ = closed.Close()
	t.Cleanup(func() { _ = open.Close() })
	return refusing, hanging
}

// expect checks a call's result and kind, and that only a failure runs the fallback.
func expect(t *testing.T, want string, run call) {
	t.Helper()
	expectIn(background, t, want, run)
}

func expectIn(ctx context.Context, t *testing.T, want string, run call) {
	t.Helper()
	var own error
	fake := breakerd.NewFake()
	fellBack, err := breakerd.DoWithFallback(ctx, fake.Service("db"),
		func(ctx context.Context) (bool, error) { own = run(ctx); return false, own },
		func(err error) (bool, error) { return true, err })
	got := fake.Outcomes("db")[0]
	counts := slices.Contains([]breakerd.Result{breakerd.Failure, breakerd.Timeout}, got.Result)
	if strings.TrimSpace(string(got.Result)+" "+got.Kind) != want || fellBack != counts || err != own {
		t.Errorf("%v counts as %v, want %s; fallback: %v", own, got, want, fellBack)
	}
}

// expectInterruptions ends a slow call by a cancellation, and by a deadline.
func expectInterruptions(t *testing.T, slow call) {
	t.Helper()
	ctx, cancel := context.WithCancel(background)
	expectIn(ctx, t, "abandoned", func(ctx context.Context) error { time.AfterFunc(testkit.Stall, cancel); return slow(ctx) })
	ctx, expire := testkit.Deadline(background)
	expectIn(ctx, t, "timeout", func(ctx context.Context) error { time.AfterFunc(testkit.Stall, expire); return slow(ctx) })
}
