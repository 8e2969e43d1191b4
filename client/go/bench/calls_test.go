// Package bench compares a successful call through each breaker. It needs a running agent.
package bench

import (
	"context"
	"testing"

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

func BenchmarkGobreaker(b *testing.B) {
	breaker := gobreaker.NewCircuitBreaker[int](gobreaker.Settings{})
	b.RunParallel(func(calls *testing.PB) {
		for calls.Next() {
			_, _ = breaker.Execute(func() (int, error) { return 1, nil })
		}
	})
}
