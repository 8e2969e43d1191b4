package breakerd_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestMistakeAffectsOneCallAndIsLoggedOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var log strings.Builder
		agent := testkit.NewAgent(t, testkit.Policy{})
		agent.Start(t)
		client := breakerd.New(breakerd.Options{Socket: agent.Socket, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer client.Close()
		ctx, service := context.Background(), client.Service("db")
		_ = fail(ctx, service, breakerd.WithOutcome(io.EOF, breakerd.Outcome{Result: "ignore"}))
		testkit.Must(service.Acquire(ctx)).Report(breakerd.Outcome{})
		testkit.Must(service.Acquire(ctx)).Report(breakerd.Outcome{Result: breakerd.Throttled, Kind: "a\t\n\xff", RetryAfter: -1})
		client.Flush()
		s := newSite(t, client, false)
		s.Transport.(*breakerd.Transport).Name = func(*http.Request) string { panic("bug") }
		s.read(s.Get(s.url))
		testkit.ExpectResults(t, agent, client, "failure ignored throttled success")
		if strings.Count(log.String(), "unknown result") != 1 || !strings.Contains(log.String(), "panic=bug") || agent.Reports()[2].Kind != "a  \ufffd" {
			t.Error(log.String(), agent.Reports())
		}
	})
}

func TestFakeRejectsTheNamesThatTheAgentRejects(t *testing.T) {
	for isValid, names := range map[bool][]string{
		true:  {"a/b/c/d", "outbound|80||pay", "größe", "\u2764\ufe0f", "\u0645\u200c\u062e", strings.Repeat("a", 200)},
		false: {"", "GET /users", "/api/users", "http://pay", "a/b/c/d/e", "a*", "a\n", "pay\u200b", "\ufdd0", "a\u200db", strings.Repeat("a", 201)},
	} {
		for _, name := range names {
			fake, call := breakerd.NewFake(), func(context.Context) (int, error) { return 0, nil }
			_, err := breakerd.DoWithFallback(context.Background(), fake.Service(name), call, func(error) (int, error) { return 0, nil })
			func() {
				defer func() {
					if reason := recover(); (err == nil) != isValid || (reason == nil) != isValid {
						t.Errorf("%q: %v, %v", name, err, reason)
					}
				}()
				fake.OpenBreaker(name)
			}()
		}
	}
}
