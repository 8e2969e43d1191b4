//go:build !linux

package breakerd_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
)

// On Linux, tests/other-systems runs these as WebAssembly, which gets the same files as Windows and macOS.

var errDownElsewhere = errors.New("down")

func failElsewhere(service *breakerd.Service) error {
	_, err := breakerd.Do(context.Background(), service, func(context.Context) (int, error) { return 0, errDownElsewhere })
	return err
}

func TestOtherSystemAllowsCallsWithOneWarning(t *testing.T) {
	t.Setenv("BREAKERD_SOCKET", "")
	var log strings.Builder
	client := breakerd.New(breakerd.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Deadline: time.Minute})
	for range 20 {
		if err := failElsewhere(client.Service("pay")); !errors.Is(err, errDownElsewhere) {
			t.Fatal(err)
		}
	}
	client.Close()
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "the agent needs Linux") {
		t.Errorf("logged %q", got)
	}
}

func TestOtherSystemHasTheLocalBreakerAndTheFake(t *testing.T) {
	t.Setenv("BREAKERD_SOCKET", "")
	local := breakerd.New(breakerd.Options{LocalBreaker: &breakerd.LocalBreaker{Failures: 1, Wait: time.Hour}, Deadline: time.Minute})
	defer local.Close()
	fake := breakerd.NewFake()
	fake.OpenAfter("pay", 1)
	for _, service := range []*breakerd.Service{local.Service("pay"), fake.Service("pay")} {
		var rejected *breakerd.RejectedError
		if first, second := failElsewhere(service), failElsewhere(service); !errors.Is(first, errDownElsewhere) || !errors.As(second, &rejected) {
			t.Errorf("got %v, and then %v", first, second)
		}
	}
}
