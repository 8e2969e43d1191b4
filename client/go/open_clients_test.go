package breakerd

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"example.com/breakerd/internal/testkit/virtual"
)

func TestManyOpenClientsAreLoggedOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var log strings.Builder
		options := Options{Socket: filepath.Join(t.TempDir(), "none"), Logger: slog.New(slog.NewTextHandler(&log, nil))}
		hasWarnedOfClients.Store(false)
		for range 2 * manyClients {
			New(options).Close()
		}
		before := strings.Count(log.String(), "many clients")
		for range manyClients + 5 {
			t.Cleanup(New(options).Close)
		}
		if after := strings.Count(log.String(), "many clients"); before != 0 || after != 1 {
			t.Errorf("logged %d times for closed clients, and %d times for open ones", before, after)
		}
	})
}
