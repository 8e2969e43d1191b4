package breakerd_test

import (
	"context"
	"testing"
	"time"

	"example.com/breakerd"
	"example.com/breakerd/internal/testkit"
	"example.com/breakerd/internal/testkit/virtual"
)

func TestHeldCallWaitsUnseen(t *testing.T) {
	for _, ending := range []string{"granted", "cancelled", "closed"} {
		t.Run(ending, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				agent, client := testkit.Connect(t, testkit.Policy{Holds: true})
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				var deadline time.Time
				call := func() (err error) {
					deadline, err = breakerd.Do(ctx, client.Service("pay"), func(ctx context.Context) (time.Time, error) {
						deadline, _ := ctx.Deadline()
						return deadline, nil
					})
					return err
				}
				result := make(chan error)
				go func() { result <- call() }()
				testkit.WaitFor(t, "repeated questions", func() bool { return agent.Waits() >= 3 })
				switch released := time.Now(); ending {
				case "granted":
					agent.Set(testkit.Policy{Timeout: time.Minute})
					if err := <-result; err != nil || time.Until(deadline) != time.Minute {
						t.Error(err, deadline)
					}
					testkit.ExpectResults(t, agent, client, "success")
					if took := agent.Reports()[0].Took; took > time.Since(released) {
						t.Error("the latency includes the wait:", took)
					}
				case "cancelled":
					if cancel(); <-result != context.Canceled || call() != context.Canceled {
						t.Error("a cancelled call must return its context's error")
					}
					testkit.ExpectResults(t, agent, client, "")
				case "closed":
					if client.Close(); <-result != nil {
						t.Error("the call must be allowed without an agent")
					}
				}
			})
		})
	}
}
