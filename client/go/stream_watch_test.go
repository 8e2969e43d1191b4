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

func serveStreams(t *testing.T) string {
	return serve(t, "http", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, "x")
		w.(http.Flusher).Flush()
		if r.URL.Path == "/break" {
			panic(http.ErrAbortHandler)
		} else if r.URL.Path != "/end" {
			<-r.Context().Done()
		}
	})) + "/"
}

func TestStreamsCountByTheirEndAfterTwoStrikes(t *testing.T) {
	for _, row := range []struct {
		policy      testkit.Policy
		steps, want string
	}{
		{testkit.Policy{}, "break end break", "failure success success"},
		{testkit.Policy{}, "close break close break close close break", "success failure success failure success success success"},
		{testkit.Policy{Timeout: 3 * time.Second}, "leave", "success"},
		{testkit.Policy{Permits: true}, "break", "cancelled failure"},
		{testkit.Policy{State: "half_open"}, "break end", "failure success"},
	} {
		t.Run(row.steps, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				agent, client := testkit.Connect(t, row.policy)
				url, name := serveStreams(t), func(*http.Request) string { return "chat" }
				web := &http.Client{Transport: &breakerd.Transport{Client: client, Base: inMemory(), Name: name}}
				for step := range strings.FieldsSeq("break break " + row.steps) {
					body := testkit.Must(breakerd.Do(context.Background(), client.Service("chat"), func(ctx context.Context) (*http.Response, error) {
						return web.Do(testkit.Must(http.NewRequestWithContext(ctx, http.MethodGet, url+step, nil)))
					})).Body
					t.Cleanup(func() { _ = body.Close() })
					if client.Flush(); row.policy.State == "" && agent.InFlight() != 0 {
						t.Error("the stream is in flight")
					}
					switch step {
					case "close":
						_ = body.Close()
					case "break", "end":
						if data, err := io.ReadAll(body); string(data) != "x" || (err == io.ErrUnexpectedEOF) != (step == "break") {
							t.Error(data, err)
						}
					}
				}
				testkit.ExpectResults(t, agent, client, "success success "+row.want)
			})
		})
	}
}
