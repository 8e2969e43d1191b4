package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import breakerd.internal.repeat.EarnedRetries;
import breakerd.internal.repeat.RetryWatch;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.resilience4j.retry.Retry;
import io.github.resilience4j.retry.RetryConfig;
import java.io.File;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;

@Tag("system")
@StoppedClock
class EarnedRetriesTest {
  private static final long MILLISECOND = 1_000_000;
  private static final Outcome FAILED = status(500);

  private final RetryWatch watch = new RetryWatch();
  private final EarnedRetries earned = watch.earned;

  static Iterable<JsonNode> cases() throws IOException {
    return new ObjectMapper().readTree(new File("../../../tests/data/retry_vectors.json")).get("cases");
  }

  private static Outcome status(int code) {
    return Outcome.ofStatus(code, header -> null);
  }

  private void call(boolean isAsynchronous, long atMillis, Outcome outcome) {
    watch.end(watch.begin(isAsynchronous, null, atMillis * MILLISECOND), outcome, MILLISECOND);
  }

  private void pauseUntil(int retry, long millis) {
    watch.claimFailure(FAILED);
    watch.expect(retry, millis * MILLISECOND);
  }

  private boolean isQuick(Outcome outcome, long millis) {
    watch.end(watch.begin(false, null, 0), outcome, millis * MILLISECOND);
    return watch.claimFailure(outcome);
  }

  @ParameterizedTest(name = "{index}")
  @MethodSource("cases")
  void ruleFollowsTheVectors(JsonNode vector) {
    for (JsonNode step : vector.get("steps")) {
      String where = vector.get("name") + ": " + step;
      for (int count = 0; count < step.get("times").asInt(); count++) {
        switch (step.get("event").asText()) {
          case "success" -> earned.recordSuccess();
          case "failure" -> earned.recordFailure();
          case "retry_success" -> earned.recordRetry(true);
          case "retry_failure" -> earned.recordRetry(false);
          case "spend" -> assertEquals(step.get("allowed").asBoolean(), earned.spend(step.get("may_retry").asBoolean()), where);
          default -> fail(where);
        }
      }
      assertEquals(List.of(step.get("balance").asInt(), step.get("score").asInt(), step.get("run").asInt()),
          List.of(earned.balance, earned.score, earned.run), where);
    }
  }

  @Test
  void quickFailureShowsNoSignOfOverload() {
    for (Outcome outcome : List.of(status(503), status(429), Outcome.TIMEOUT, Outcome.of(Outcome.Result.FAILURE, "grpc_14"),
        new Outcome(Outcome.Result.FAILURE, "", false, Duration.ofSeconds(1), null))) {
      assertFalse(isQuick(outcome, 1), outcome.toString());
    }
    assertTrue(isQuick(FAILED, 250));
    assertFalse(isQuick(FAILED, 251));
    watch.end(watch.begin(false, null, 0), Outcome.SUCCESS, 200 * MILLISECOND);
    assertTrue(isQuick(FAILED, 600));
    assertFalse(isQuick(FAILED, 601));
  }

  @Test
  void blockingRetryIsTheNextCallOfItsThread() throws InterruptedException {
    call(false, 0, FAILED);
    pauseUntil(1, 100);
    Conditions.await(CompletableFuture.runAsync(() -> List.of(100, 200).forEach(at -> call(false, at, Outcome.SUCCESS)))::isDone);
    assertEquals(0, earned.score);
    call(false, 201, Outcome.SUCCESS);
    assertEquals(4, earned.score);
  }

  @ParameterizedTest
  @CsvSource({"true, 1, 4", "true, 2, 0", "false, 1, 4", "false, 2, 0"})
  void scheduledRetrySucceedsUnlessItMayBeAFailedCall(boolean isAsynchronous, int failedAttempt, int score) {
    call(isAsynchronous, 0, FAILED);
    pauseUntil(1, 100);
    call(isAsynchronous, 50, Outcome.SUCCESS);
    call(isAsynchronous, 100, Outcome.SUCCESS);
    call(isAsynchronous, 105, FAILED);
    pauseUntil(failedAttempt, 300);
    call(isAsynchronous, 200, Outcome.SUCCESS);
    assertEquals(score, earned.score);
  }

  @Test
  void callsThatOvertakeLateSchedulerAreNotItsRetries() throws InterruptedException {
    for (int request = 0; request < 2; request++) {
      call(true, 0, FAILED);
      pauseUntil(2, 100);
    }
    Conditions.await(CompletableFuture.runAsync(() -> call(true, 100, Outcome.SUCCESS))::isDone);
    call(true, 200, FAILED);
    assertEquals(0, earned.score);
  }

  @Test
  void nestedGuardsCountOnce() {
    Service pay = new FakeBreakerClient().service("pay");
    pay.retries();
    pay.execute(() -> pay.execute(() -> 1));
    Permit outer = pay.acquire();
    outer.run(pay::acquire).report(FAILED);
    outer.report(FAILED);
    EarnedRetries counted = pay.agent.retryWatches().watch("pay").earned;
    assertEquals(List.of(151, 1), List.of(counted.balance, counted.run));
  }

  /** Of 40 requests, the even ones and the odd ones each fail a number of times. The agent allows no retries. */
  @ParameterizedTest
  @CsvSource({"closed, 0, 1, 20", "closed, 0, 3, 2", "closed, 3, 3, 0", "ramping, 0, 1, 0"})
  void resilience4jRetriesWhileThatHelps(String state, int even, int odd, int retried, @TempDir Path directory) throws Exception {
    ScriptedAgent agent = new ScriptedAgent(directory.resolve("a"));
    agent.slots.release();
    try (var client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""))) {
      Service pay = client.service("pay");
      pay.state();
      agent.send("decision pay d1 1000000  0 none 0 pay " + state + "  own");
      client.flush();
      pay = pay.classify((result, error) -> Boolean.TRUE.equals(result) ? Outcome.SUCCESS : FAILED);
      assertEquals(40 + retried, attempts(pay, even, odd));
    }
  }

  private static int attempts(Service pay, int even, int odd) {
    Retries retries = pay.retries(Duration.ofMillis(1), Duration.ofMillis(1));
    Retry retry = Retry.of("pay", RetryConfig.custom().retryOnException(retries::allows).retryOnResult(retries::allowsResult)
        .intervalBiFunction((n, last) -> retries.waitBefore(n, last.isLeft() ? last.getLeft() : last.get()).toMillis()).build());
    retry.getEventPublisher().onRetry(event -> VirtualClock.advance(Duration.ofMillis(1)));
    AtomicInteger attempts = new AtomicInteger();
    for (int request = 0; request < 40; request++) {
      int lastFailure = attempts.get() + (request % 2 == 0 ? even : odd);
      retry.executeSupplier(() -> pay.execute(() -> attempts.incrementAndGet() > lastFailure));
    }
    return attempts.get();
  }
}
