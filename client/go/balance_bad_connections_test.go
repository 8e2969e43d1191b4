package breakerd_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

// breakOff resets a stream after the first piece of its body, once the caller has the response.
func breakOff(p *pods, mediaType string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", mediaType)
		_, _ = io.WriteString(w, "a part")
		w.(http.Flusher).Flush()
		<-p.resume
		panic(http.ErrAbortHandler)
	}
}

func TestBalanceRetiresAfterEveryKindOfFailure(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web := p.web(breakerd.NewFake().Client, p.base())
		for name, script := range map[string]http.HandlerFunc{
			"404":           func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotFound) },
			"reset":         func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			"broken body":   breakOff(p, "text/plain"),
			"broken stream": breakOff(p, "text/event-stream"),
		} {
			before := p.get(web, "/")
			p.script.Store(&script)
			response, err := web.Get(p.url)
			if strings.HasPrefix(name, "broken") {
				p.resume <- struct{}{}
			}
			_, _ = bodyOf(response, err)
			p.script.Store(nil)
			if isKept := p.get(web, "/") == before; isKept != (name == "404") {
				t.Errorf("%s: kept the connection: %v", name, isKept)
			}
		}
	})
}

func TestBalanceRetiresWhenCallerLeavesHangingCall(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web := p.web(breakerd.NewFake().Client, p.base())
		began := time.Now()
		first := p.get(web, "/")
		patience := 2*time.Since(began) + 100*time.Millisecond
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var script http.HandlerFunc = func(http.ResponseWriter, *http.Request) { time.AfterFunc(patience, cancel) }
		p.script.Store(&script)
		_, _ = bodyOf(web.Do(testkit.Must(http.NewRequestWithContext(ctx, "GET", p.url+"/hang", nil))))
		p.script.Store(nil)
		expectOther(t, p.get(web, "/"), first)
	})
}

func TestBalanceRetiresWhenStreamTimesOut(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := newPods(t, "h2")
		web := p.web(breakerd.NewFake().Client, p.base())
		first := p.get(web, "/")
		var script http.HandlerFunc = func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Type", "text/event-stream") }
		p.script.Store(&script)
		_, _ = bodyOf((&http.Client{Transport: web.Transport, Timeout: 200 * time.Millisecond}).Get(p.url + "/stall"))
		expectOther(t, p.get(web, "/"), first)
	})
}

func TestBalanceKeepsRegisteredProtocol(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, base := newPods(t, "http"), inMemory()
		base.RegisterProtocol("http", http.NewFileTransport(http.Dir(t.TempDir())))
		response := testkit.Must(p.web(breakerd.NewFake().Client, base).Get(p.url + "/missing"))
		if _ = response.Body.Close(); response.StatusCode != http.StatusNotFound || p.opened.Load() != 0 {
			t.Errorf("got %s over %d connections", response.Status, p.opened.Load())
		}
	})
}
