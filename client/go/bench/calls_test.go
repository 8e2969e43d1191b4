// Package bench compares a successful call through each breaker. It needs a running agent with the default policy.
package bench

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"example.com/breakerd"
	"github.com/sony/gobreaker/v2"
)

func BenchmarkBreakerd(b *testing.B) {
	client := breakerd.New(breakerd.Options{})
	defer client.Close()
	service, ctx := client.Service("bench"), context.Background()
	b.RunParallel(func(calls *testing.PB) {
		for calls.Next() {
			_, _ = breakerd.Do(ctx, service, func(context.Context) (int, error) { return 1, nil })
		}
	})
	if !client.Flush() || client.Counters() != (breakerd.Counters{}) {
		b.Fatal("the agent did not count every call:", client.Counters())
	}
}

// BenchmarkRequest makes each call in a new request scope. Only a stated size needs exact counts of those.
func BenchmarkRequest(b *testing.B) {
	for _, workers := range []int{0, 1000} {
		b.Run(fmt.Sprint("workers=", workers), func(b *testing.B) {
			client := breakerd.New(breakerd.Options{Workers: workers})
			defer client.Close()
			service, ctx := client.Service("bench"), context.Background()
			b.RunParallel(func(calls *testing.PB) {
				for calls.Next() {
					_, _ = breakerd.Do(breakerd.WithRequest(ctx), service, func(context.Context) (int, error) { return 1, nil })
				}
			})
			if !client.Flush() || client.Counters() != (breakerd.Counters{}) {
				b.Fatal("the agent did not count every call:", client.Counters())
			}
		})
	}
}

func BenchmarkChoose(b *testing.B) {
	for _, length := range []int{12, 1000} {
		b.Run(fmt.Sprint(length), func(b *testing.B) {
			client := breakerd.New(breakerd.Options{})
			defer client.Close()
			service, ctx, instances := client.Service(fmt.Sprint("bench-", length)), context.Background(), make([]string, length)
			for index := range instances {
				instances[index] = fmt.Sprintf("10.0.%d.%d:8080", index/256, index%256)
			}
			b.RunParallel(func(calls *testing.PB) {
				for calls.Next() {
					_, _ = breakerd.Choose(ctx, service, instances, func(context.Context, string) (int, error) { return 1, nil })
				}
			})
			if !client.Flush() || client.Counters() != (breakerd.Counters{}) {
				b.Fatal("the agent did not count every call:", client.Counters())
			}
		})
	}
}

func BenchmarkGobreaker(b *testing.B) {
	breaker := gobreaker.NewCircuitBreaker[int](gobreaker.Settings{})
	b.RunParallel(func(calls *testing.PB) {
		for calls.Next() {
			_, _ = breaker.Execute(func() (int, error) { return 1, nil })
		}
	})
}

// BenchmarkTrip measures the time from the failure that trips a breaker until another client rejects a call.
func BenchmarkTrip(b *testing.B) {
	failing, watching := breakerd.New(breakerd.Options{}), breakerd.New(breakerd.Options{})
	defer failing.Close()
	defer watching.Close()
	report := func(client *breakerd.Client, name string, result breakerd.Result) bool {
		permit, err := client.Service(name).Acquire(context.Background())
		if err == nil {
			permit.Report(breakerd.Outcome{Result: result})
		}
		return err == nil
	}
	times := make([]float64, 200)
	for round := range times {
		name := fmt.Sprint("trip-", time.Now().UnixNano())
		report(watching, name, breakerd.Cancelled)
		for range 9 {
			report(failing, name, breakerd.Failure)
		}
		if !failing.Flush() || !watching.Flush() {
			b.Fatal("the agent is unavailable")
		}
		began := time.Now()
		for report(failing, name, breakerd.Failure); report(watching, name, breakerd.Cancelled); {
			// A client that is paused until the first probe is never rejected, because its probes are cancelled.
			if time.Since(began) > 5*time.Second {
				b.Fatal("the client missed a trip; use an idle machine and a new agent")
			}
			time.Sleep(50 * time.Microsecond)
		}
		times[round] = time.Since(began).Seconds() * 1000
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[100], "p50-ms")
	b.ReportMetric(times[197], "p99-ms")
}
