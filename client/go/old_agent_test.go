package breakerd_test

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestOldAgentIsLoggedOnceAndLeftAloneUntilItIsUpgraded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const welcome = "BRKD\x02\x80\x00\x00"
		for _, greeting := range []string{welcome + "heartbeat\t7\n", welcome + "heartbeat\n", "BRKD\x0d\x00\x01\x00"} {
			var log strings.Builder
			agent := testkit.NewAgent(t, testkit.Policy{State: "forced_open"})
			logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			client := breakerd.New(breakerd.Options{Socket: agent.Socket, Logger: logger})
			t.Cleanup(client.Close)
			isAllowed := func() bool { return fail(context.Background(), client.Service("pay"), nil) == nil }
			client.Serves("shop")
			testkit.WaitFor(t, "the warning about no agent", func() bool { return isAllowed() && log.Len() > 0 })

			var connections, received atomic.Int64
			old, began := testkit.Must(testkit.Listen("unix", agent.Socket)), time.Now()
			go func() {
				for socket, err := old.Accept(); err == nil; socket, err = old.Accept() {
					_, _ = io.CopyN(io.Discard, socket, 8)
					_, _ = io.WriteString(socket, greeting)
					bytes, _ := io.Copy(io.Discard, socket)
					received.Add(bytes)
					connections.Add(1)
					_ = socket.Close()
				}
			}()
			testkit.WaitFor(t, "four connections", func() bool {
				if !isAllowed() {
					t.Fatal("a call was rejected")
				}
				return connections.Load() >= 4
			})
			// Their pauses double from at least 50 ms.
			if took := time.Since(began); took < 350*time.Millisecond || received.Load() > 0 {
				t.Error(took, received.Load())
			}
			if strings.Count(log.String(), `allowed unguarded" reason="the agent is too old; upgrade it to 0.2.5 or later"`) != 1 {
				t.Error(log.String())
			}

			_ = old.Close()
			agent.Start(t)
			testkit.WaitFor(t, "a rejection", func() bool { return !isAllowed() })
		}
	})
}
