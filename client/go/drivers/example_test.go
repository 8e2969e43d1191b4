package drivers

import (
	"context"
	"fmt"
	"io"
	"time"

	"example.com/breakerd"
	"github.com/avast/retry-go/v5"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

func fetchBalance(context.Context) (string, error) {
	return "", breakerd.WithOutcome(io.EOF, breakerd.Outcome{Result: breakerd.Failure, RetryAfter: 20 * time.Millisecond})
}

func Example_retry() {
	client := breakerd.NewFake()
	client.OpenAfter("payments", 3)
	ctx, payments, began := context.Background(), client.Service("payments"), time.Now()

	retries := breakerd.Retries{Service: payments, FirstWait: time.Millisecond}
	_, err := retry.NewWithData[string](retry.Context(ctx), retry.Attempts(10), retry.LastErrorOnly(true),
		retry.RetryIf(func(err error) bool { return retries.Allows(ctx, err) }),
		retry.DelayType(func(n uint, err error, _ retry.DelayContext) time.Duration { return retries.Wait(int(n), err) }),
	).Do(func() (string, error) { return breakerd.Do(ctx, payments, fetchBalance) })

	fmt.Println(err, len(client.Outcomes("payments")), time.Since(began) >= 40*time.Millisecond)
	// Output: EOF 3 true
}

func Example_openTelemetry() {
	client := breakerd.NewFake()
	client.Listen(func(ctx context.Context, event breakerd.Event) {
		if event.Rejection != nil {
			trace.SpanFromContext(ctx).SetAttributes(attribute.String("breakerd.rejected", event.Service))
		}
	})

	spans := tracetest.NewSpanRecorder()
	ctx, span := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("shop").Start(context.Background(), "checkout")
	client.OpenBreaker("payments")
	_, _ = breakerd.Do(ctx, client.Service("payments"), fetchBalance)
	span.End()

	mark := spans.Ended()[0].Attributes()[0]
	fmt.Println(mark.Key, mark.Value.AsString())
	// Output: breakerd.rejected payments
}
