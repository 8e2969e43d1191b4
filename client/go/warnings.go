package breakerd

import (
	"cmp"
	"log/slog"
	"sync"
	"time"
)

// warnings logs the mistakes of an application.
type warnings struct {
	logger *slog.Logger
	mutex  sync.Mutex
	last   map[string]time.Duration
}

// warn logs each message at most once a minute.
func (w *warnings) warn(message string, attributes ...any) {
	w.mutex.Lock()
	if w.last == nil {
		w.last = map[string]time.Duration{}
	}
	isDue := now()-w.last[message] > time.Minute
	if isDue {
		w.last[message] = now()
	}
	w.mutex.Unlock()
	if isDue {
		w.log().Warn(message, attributes...)
	}
}

func (w *warnings) log() *slog.Logger {
	return cmp.Or(w.logger, slog.Default())
}
