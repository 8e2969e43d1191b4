package breakerd_test

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// redirecting serves /api, which redirects to a path that fails, and counts the requests for that.
func redirecting(t *testing.T) (string, *atomic.Int64) {
	routes, failures := http.NewServeMux(), new(atomic.Int64)
	routes.HandleFunc("/api/", func(w http.ResponseWriter, _ *http.Request) {
		failures.Add(1)
		w.WriteHeader(http.StatusInternalServerError)
	})
	return serve(t, "http", routes), failures
}

func statusFrom(web *http.Client, url string) (int, error) {
	response, err := web.Get(url)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

func TestRedirectNeitherHidesAnOutageNorPassesAProbe(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		server, failures := redirecting(t)
		client := breakerd.New(breakerd.Options{
			Socket: filepath.Join(t.TempDir(), "none"), Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
			LocalBreaker: &breakerd.LocalBreaker{Wait: 300 * time.Millisecond},
		})
		defer client.Close()
		web := &http.Client{Transport: &breakerd.Transport{Client: client, Base: inMemory()}, Timeout: time.Minute}
		isRejected := func() bool {
			_, err := statusFrom(web, server+"/api")
			return errors.As(err, new(*breakerd.RejectedError))
		}
		testkit.WaitFor(t, "the trip", isRejected)
		testkit.WaitFor(t, "a probe", func() bool { return !isRejected() })
		if !isRejected() || failures.Load() != 6 {
			t.Error("the service has failed", failures.Load(), "times")
		}

		web.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		testkit.WaitFor(t, "a probe", func() bool { return !isRejected() })
		if isRejected() {
			t.Error("a redirect that is not followed has not closed the breaker")
		}
	})
}

func TestRedirectToAnotherServiceCountsForEach(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		target, _ := redirecting(t)
		source, fake := serve(t, "http", http.RedirectHandler(target+"/api", http.StatusFound)), breakerd.NewFake()
		status := testkit.Must(statusFrom(&http.Client{Transport: &breakerd.Transport{Client: fake.Client, Base: inMemory()}}, source))
		got := results(fake, hostOf(source)) + results(fake, hostOf(target))
		if status != http.StatusInternalServerError || got != "success failure " {
			t.Error(status, got)
		}
	})
}
