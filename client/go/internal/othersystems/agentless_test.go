//go:build !linux

// Package othersystems tests the library without Linux. The tests run as WebAssembly, which gets the same files as
// Windows and macOS.
package othersystems

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
)

var errDown = errors.New("down")

func fail(service *breakerd.Service) error {
	_, err := breakerd.Do(context.Background(), service, func(context.Context) (int, error) { return 0, errDown })
	return err
}

func TestCallsAreAllowedWithOneWarning(t *testing.T) {
	t.Setenv("BREAKERD_SOCKET", "")
	var log strings.Builder
	client := breakerd.New(breakerd.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Deadline: time.Minute})
	for range 20 {
		if err := fail(client.Service("pay")); !errors.Is(err, errDown) {
			t.Fatal(err)
		}
	}
	client.Close()
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "the agent needs Linux") {
		t.Errorf("logged %q", got)
	}
}

func TestLocalBreakerAndFakeWork(t *testing.T) {
	t.Setenv("BREAKERD_SOCKET", "")
	local := breakerd.New(breakerd.Options{LocalBreaker: &breakerd.LocalBreaker{Failures: 1, Wait: time.Hour}, Deadline: time.Minute})
	defer local.Close()
	fake := breakerd.NewFake()
	fake.OpenAfter("pay", 1)
	for _, service := range []*breakerd.Service{local.Service("pay"), fake.Service("pay")} {
		var rejected *breakerd.RejectedError
		if first, second := fail(service), fail(service); !errors.Is(first, errDown) || !errors.As(second, &rejected) {
			t.Errorf("got %v, and then %v", first, second)
		}
	}
}
