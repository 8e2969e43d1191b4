package call

import (
	"sync"
	"time"
)

const (
	promptWithin = 5 * time.Second
	promptRun    = 10
	methodsMax   = 256
)

// StreamHistory learns which of a service's streams respond promptly. If such a stream is silent, the service hangs.
type StreamHistory struct {
	mutex sync.Mutex
	runs  map[string]int // Consecutive prompt responses, by method.
}

func (h *StreamHistory) Record(method string, wait time.Duration) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	switch {
	case wait > promptWithin:
		delete(h.runs, method)
	case h.runs == nil:
		h.runs = map[string]int{method: 1}
	case h.runs[method] > 0 || len(h.runs) < methodsMax:
		h.runs[method] = min(h.runs[method]+1, promptRun)
	}
}

func (h *StreamHistory) IsPrompt(method string) bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.runs[method] == promptRun
}
