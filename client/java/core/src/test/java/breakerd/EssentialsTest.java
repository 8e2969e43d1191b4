package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Answer.Source;
import breakerd.Outcome.Result;
import breakerd.Protocol.Terms;
import breakerd.testing.StoppedClock;
import io.github.resilience4j.retry.Retry;
import io.github.resilience4j.retry.RetryConfig;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.trace.ReadableSpan;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import io.opentelemetry.sdk.trace.export.SpanExporter;
import java.io.IOException;
import java.io.InputStream;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.Test;

/** What the conformance suite does not see of fallbacks, retries, events and the local breaker. */
@StoppedClock
public class EssentialsTest {
  private final FakeBreakerClient client = new FakeBreakerClient();
  private final Service payments = client.service("payments");
  private final Unavailable failure = new Unavailable();

  /** An HTTP client's exception. */
  public static final class Unavailable extends RuntimeException {
    private static final long serialVersionUID = 1L;

    public int status() {
      return 503;
    }

    public Map<String, List<String>> headers() {
      return Map.of("Retry-After", List.of("0.05"));
    }
  }

  private <T> T fail() {
    throw failure;
  }

  @Test
  void resilience4jRetriesUntilTheBreakerOpens() {
    Retries retries = payments.retries(Duration.ZERO, Duration.ofSeconds(1));
    Retry retry = Retry.of("payments", RetryConfig.custom().maxAttempts(10)
        .retryOnException(retries::allows).retryOnResult(retries::allowsResult)
        .intervalBiFunction((n, last) -> retries.waitBefore(n, last.isLeft() ? last.getLeft() : last.get()).toMillis()).build());
    List<Long> waits = new ArrayList<>();
    retry.getEventPublisher().onRetry(event -> waits.add(event.getWaitInterval().toMillis()));
    client.openAfter("payments", 3);
    assertSame(failure, assertThrows(Unavailable.class, () -> retry.executeSupplier(() -> payments.execute(this::fail))));
    assertThrows(RejectedException.class, () -> retry.executeSupplier(() -> payments.execute(this::fail)));
    assertEquals(List.of(50L, 50L), waits);
  }

  @Test
  void streamDroppedByTheJdkIsAbandonedButIsRetriedAndRunsTheFallback() throws Exception {
    for (String message : List.of("too many concurrent streams", "/127.0.0.1:50000: GOAWAY received")) {
      Exception dropped = new IllegalStateException(new IOException(message));
      assertEquals(Outcome.ABANDONED, Outcome.ofException(dropped));
      assertTrue(payments.retries(Duration.ZERO, Duration.ZERO).allows(dropped));
      assertEquals("cached", payments.call(() -> {
        throw dropped;
      }, error -> "cached"));
    }
  }

  @Test
  void rejectionMarksTheCallersSpan() {
    client.listen(event -> {
      if (event instanceof BreakerEvent.Rejected) {
        Span.current().setAttribute("breakerd.rejected", event.service());
      }
    });
    client.openBreaker("payments");
    // A provider without a processor records nothing.
    var processor = SimpleSpanProcessor.create(SpanExporter.composite());
    try (SdkTracerProvider tracing = SdkTracerProvider.builder().addSpanProcessor(processor).build()) {
      Span span = tracing.get("shop").spanBuilder("checkout").startSpan();
      Context.current().with(span).wrapSupplier(() -> payments.execute(() -> "paid", error -> "later")).get();
      assertEquals("payments", ((ReadableSpan) span).getAttribute(AttributeKey.stringKey("breakerd.rejected")));
    }
  }

  @Test
  void listenerMayCallTheRejectedService() {
    List<BreakerEvent> events = new ArrayList<>();
    client.listen(event -> {
      events.add(event);
      payments.acquire();
    });
    client.openBreaker("payments");
    RejectedException rejected = assertThrows(RejectedException.class, payments::acquire);
    assertEquals(List.of(new BreakerEvent.StateChanged("payments", State.CLOSED, State.OPEN),
        new BreakerEvent.Rejected("payments", rejected)), events);
    client.setAgentAvailable(false);
    assertEquals(Map.of("payments", State.UNKNOWN), client.states());
  }

  @Test
  void cacheCopiesValuesAndSeparatesTypes() {
    client.cacheResponses("payments", Duration.ofHours(1));
    PolicyFallback<List<String>> lists = payments.policyFallback(List.class, List::of);
    lists.execute("key", () -> new ArrayList<>(List.of("a"))).value().clear();
    lists.execute("key", this::fail).value().clear();
    assertEquals(List.of("a"), lists.execute("key", this::fail).value());
    assertThrows(Unavailable.class, () -> payments.policyFallback(String.class, json -> json).execute("key", this::fail));
  }

  @Test
  void onlyNegativeAnswerEvicts() {
    client.cacheResponses("payments", Duration.ofHours(1));
    PolicyFallback<String> texts = payments.policyFallback(String.class, json -> json);
    IOException closed = new IOException("the caller has closed the body");
    payments.acquire().blameCaller(closed);
    Map.of(new SQLException("denied", "42501"), "none", new CancellationException(), "good", closed, "good")
        .forEach((error, expected) -> {
          texts.execute("sync", () -> "good");
          texts.execute("async", () -> "good");
          assertThrows(error.getClass(), () -> texts.execute("sync", () -> {
            throw error;
          }));
          assertTrue(texts.callAsync("async", () -> CompletableFuture.failedFuture(error)).isCompletedExceptionally());
          for (String key : List.of("sync", "async")) {
            assertEquals(expected, texts.execute(key, this::fail, cause -> "none").value(), key + " " + error);
          }
        });
    assertThrows(Unavailable.class, () -> {
      texts.execute("key", () -> "good");
      texts.execute("key", () -> lastBody("host:403") + fail());
    });
  }

  @Test
  void earlierCallDoesNotUndoAnEviction() {
    client.cacheResponses("payments", Duration.ofHours(1));
    PolicyFallback<String> texts = payments.policyFallback(String.class, json -> json);
    Map.of("0", 1, "1", 2_000, "other", 1).forEach((key, evictions) -> {
      CompletableFuture<String> pending = new CompletableFuture<>();
      CompletableFuture<Answer<String>> slow = texts.callAsync(key, () -> pending);
      for (int denied = 0; denied < evictions; denied++) {
        texts.execute(String.valueOf(denied), () -> lastBody("payments:403"));
      }
      pending.complete("good");
      slow.join();
      assertEquals(key.equals("other") ? "good" : "none", texts.execute(key, this::fail, cause -> "none").value(), key);
    });
  }

  @Test
  void unsuitableValueRemovesTheOlderOne() {
    client.cacheResponses("payments", Duration.ofHours(1));
    PolicyFallback<Object> any = payments.policyFallback(Object.class, json -> json);
    Map.of(any, InputStream.nullInputStream(), any.sizedBy(value -> Long.MAX_VALUE), 1, any.copiedBy(value -> fail()), 2)
        .forEach((fallback, value) -> {
          any.execute("key", () -> "older");
          assertSame(value, fallback.execute("key", () -> value).value());
          assertThrows(Unavailable.class, () -> any.execute("key", this::fail));
        });
  }

  @Test
  void asynchronousCallsGetThePolicysAnswerOrTheirOwn() {
    PolicyFallback<Integer> numbers = payments.policyFallback(Integer.class, Integer::valueOf);
    client.defaultValue("payments", "7");
    assertEquals(new Answer<>(7, Source.DEFAULT, Duration.ZERO), numbers.callAsync("key", this::fail).join());
    CompletableFuture<Integer> pending = new CompletableFuture<>();
    numbers.callAsync("key", () -> pending).cancel(true);
    assertTrue(pending.isCancelled());
    client.defaultValue("payments", "\"seven\"");
    assertSame(failure, numbers.callAsync("key", this::fail).handle((answer, error) -> error).join());
    assertEquals(new Answer<>(8, Source.FUNCTION, Duration.ZERO),
        numbers.recoverAsync("key", () -> payments.callAsync(this::fail), error -> CompletableFuture.completedFuture(8))
            .join());
  }

  @Test
  void overdueLocalProbeStillCounts() {
    LocalCircuit circuit = new LocalCircuit("payments", new LocalBreaker(1, Duration.ofNanos(10)));
    Terms early = circuit.admit(0, 0);
    circuit.record(0, early, Result.FAILURE, 1);
    assertThrows(RejectedException.class, () -> circuit.admit(9, 0));
    Terms overdue = circuit.admit(10, 0);
    circuit.record(11, early, Result.SUCCESS, 1);
    assertThrows(RejectedException.class, () -> circuit.admit(19, 0));
    assertTrue(circuit.admit(20, 0).isProbe());
    circuit.record(21, overdue, Result.SUCCESS, 11);
    assertEquals(State.CLOSED, circuit.state(21));
  }

  @Test
  void policyFollowsInnerGuards() {
    client.cacheResponses("payments", Duration.ofHours(1));
    PolicyFallback<String> bodies = payments.policyFallback(String.class, json -> json);
    // The answer, and what the cache has afterwards.
    Map.of("payments:503", "200 200", "payments:404", "404 500", "payments/a:503 payments/b:201", "201 201",
        "host:403", "403 500", "host:401 host:201", "201 201", "payments:408", "408 200", "payments:429", "200 200",
        "host:503", "503 200", "host:503 host:201", "201 201", "host:503 payments:201", "201 200").forEach((key, expected) -> {
          for (UnaryOperator<String> get : List.<UnaryOperator<String>>of(
              calls -> bodies.execute(key, () -> lastBody(calls)).value(),
              calls -> bodies.recover("bare " + key, () -> lastBody(calls), null).value(),
              calls -> bodies.callAsync("async " + key, () -> CompletableFuture.completedFuture(lastBody(calls)))
                  .join().value())) {
            List<String> answers = List.of("payments:500", "payments:200", key, "payments:500").stream().map(get).toList();
            assertEquals("500 200 " + expected, String.join(" ", answers), key);
          }
        });
  }

  private String lastBody(String calls) {
    String status = "";
    for (String call : calls.split(" ")) {
      status = call.split(":")[1];
      client.service(call.split(":")[0]).acquire().report(Outcome.ofStatus(Integer.parseInt(status), header -> null));
    }
    return status;
  }
}
