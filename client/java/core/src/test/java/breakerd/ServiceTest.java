package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.net.ConnectException;
import java.net.SocketException;
import java.net.UnknownHostException;
import java.net.http.HttpConnectTimeoutException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

@Tag("system")
@StoppedClock
class ServiceTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service pay = fake.service("pay");

  private List<Result> results() {
    return fake.outcomes("pay").stream().map(Outcome::result).toList();
  }

  private static String fail(Exception error) throws Exception {
    throw error;
  }

  @Test
  void fallbackAnswersFailuresAndRejectionsOnly() throws Exception {
    assertEquals("later", pay.call(() -> fail(new IOException()), error -> "later"));
    assertThrows(InterruptedException.class, () -> pay.call(() -> fail(new InterruptedException()), error -> "later"));
    fake.openBreaker("pay");
    assertEquals("open", pay.call(() -> "now", error -> ((RejectedException) error).state()));
    assertEquals(List.of(Result.FAILURE, Result.ABANDONED), results());
  }

  @Test
  void stageCountsWhenItCompletes() {
    CompletableFuture<String> call = new CompletableFuture<>();
    CompletableFuture<String> result =
        pay.callAsync(() -> call.thenApply(String::strip), error -> CompletableFuture.completedFuture(error.getMessage()));
    assertEquals(List.of(), results());
    call.completeExceptionally(new ConnectException("refused"));
    assertEquals("refused", result.join());
    assertEquals("connect", fake.outcomes("pay").get(0).kind());
  }

  @Test
  void stageStartsNoThread() {
    long before = ManagementFactory.getThreadMXBean().getTotalStartedThreadCount();
    for (int made = 0; made < 200; made++) {
      pay.callAsync(() -> CompletableFuture.completedFuture("now")).join();
    }
    // Other tests may have left work that starts a few.
    assertTrue(ManagementFactory.getThreadMXBean().getTotalStartedThreadCount() - before < 100);
  }

  @Test
  void rejectionFailsTheStageInsteadOfThrowing() {
    fake.openBreaker("pay");
    CompletableFuture<String> result = pay.callAsync(CompletableFuture::new);
    assertInstanceOf(RejectedException.class, assertThrows(CompletionException.class, result::join).getCause());
  }

  @Test
  void cancellingTheResultCancelsTheCall() {
    CompletableFuture<String> call = new CompletableFuture<>();
    pay.callAsync(() -> call, error -> CompletableFuture.completedFuture("later")).cancel(true);
    assertTrue(call.isCancelled());
    assertEquals(List.of(Result.ABANDONED), results());
  }

  @Test
  void guardOnAnotherThreadSharesTheCarriedPermit() {
    pay.callAsync(() -> {
      Executor executor = EnclosingGuards.current().around(ForkJoinPool.commonPool());
      return CompletableFuture.supplyAsync(() -> pay.execute(() -> "now"), executor);
    }).join();
    assertEquals(List.of(Result.SUCCESS), results());
  }

  @Test
  void rejectionThatCancelsItsSiblingsIsNoCall() {
    fake.openBreaker("other");
    assertThrows(CompletionException.class, () -> pay.execute(() -> {
      pay.acquire().report(Outcome.ABANDONED);
      return CompletableFuture.supplyAsync(fake.service("other")::acquire).join();
    }));
    assertEquals(List.of(), results());
  }

  @Test
  void exceptionsAreClassifiedByTheirCauses() {
    Outcome lookup = Outcome.ofException(new UncheckedIOException(new UnknownHostException()));
    assertTrue(lookup.ownFault() && lookup.classes().containsAll(List.of("UnknownHostException", "IOException")));
    Throwable late = new HttpConnectTimeoutException("late").initCause(new ConnectException());
    assertEquals(Result.TIMEOUT, Outcome.ofException(late).result());
    assertEquals(Outcome.ABANDONED, Outcome.ofException(new UncheckedIOException(new SocketException("Closed by interrupt"))));
  }

  @Test
  void rejectionByOptionalServiceHidesNoFailure() {
    fake.openBreaker("other");
    assertThrows(IOException.class, () -> pay.call(() -> fake.service("other").call(() -> "now", error -> "later")
        + fail(new IOException())));
    assertEquals(List.of(Result.FAILURE), results());
  }

  @Test
  void fakeRejectsTheNamesThatTheAgentRejects() {
    for (String name : List.of("", "GET /users", "/api", "http://pay", "a/b/c/d/e", "pay/*", "ö".repeat(101), "a\u200db",
        "a\ufdd0")) {
      assertThrows(IllegalArgumentException.class, () -> fake.service(name), name);
      assertThrows(IllegalArgumentException.class, () -> fake.openBreaker(name), name);
    }
    for (String name : List.of("outbound|80||pay", "a/b/c/[::1]:80", "ö".repeat(100), "\u2764\ufe0f", "\u0645\u200c\u0645")) {
      assertEquals("now", fake.service(name).execute(() -> "now"));
    }
  }

  @Test
  void retryAfterIsSecondsOrDate() {
    Map.of("2", 2000, " 0.5", 500, "Sun, 06 Nov 1994 08:49:40 GMT", 3000, "soon", 0, "-1", 0).forEach((value, ms) -> {
      Map<String, String> headers = Map.of("Retry-After", value, "Date", "Sun, 06 Nov 1994 08:49:37 GMT");
      assertEquals(Duration.ofMillis(ms), Outcome.ofStatus(429, headers::get).retryAfter());
    });
  }

  @Test
  void unsentOutcomesAreBounded(@TempDir Path directory) {
    try (BreakerClient client = BreakerClient.create(new BreakerClient.Options(directory.resolve("none"), null, null))) {
      for (int made = 0; made < 20_000; made++) {
        client.service("pay").acquire().report(Outcome.TIMEOUT);
      }
      assertEquals(20_000, client.counters().unguarded());
      assertTrue(client.counters().outcomesLost() >= 20_000 - 16_384);
    }
  }
}
