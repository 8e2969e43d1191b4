package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

class ClassifyTest {
  private static final Outcome BUSY = Outcome.of(Result.FAILURE, "busy");

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service pay = fake.service("pay").classify((result, error) -> {
    if ("busy".equals(result) || error instanceof SQLException) {
      return BUSY;
    }
    return error instanceof IllegalStateException ? Outcome.IGNORED : null;
  });

  private static String fail(Exception error) throws Exception {
    throw error;
  }

  private List<Result> results(String service) {
    return fake.outcomes(service).stream().map(Outcome::result).toList();
  }

  @Test
  void ruleDecidesResults() {
    assertEquals("busy", pay.execute(() -> "busy", error -> "later"));
    assertEquals("busy", pay.callAsync(() -> CompletableFuture.completedFuture("busy")).join());
    assertEquals("paid", pay.execute(() -> "paid"));
    assertEquals(List.of(BUSY, BUSY, Outcome.SUCCESS), fake.outcomes("pay"));
    assertTrue(pay.retries().allowsResult("busy"));
  }

  @Test
  void fallbacksRetriesAndOuterGuardsFollowTheRule() throws Exception {
    Exception declined = new IllegalStateException();
    assertSame(declined, assertThrows(Exception.class, () ->
        fake.service("shop").call(() -> pay.call(() -> fail(declined), error -> "later"), error -> "later")));
    assertFalse(pay.retries().allows(declined));
    Exception duplicate = new SQLException("duplicate key", "23505");
    assertEquals("later", pay.callAsync(() -> CompletableFuture.failedFuture(duplicate),
        error -> CompletableFuture.completedFuture("later")).join());
    assertTrue(pay.retries().allows(duplicate));
    assertEquals("later", pay.call(() -> fail(new IOException()), error -> "later"));
    assertEquals(List.of(Result.IGNORED, Result.FAILURE, Result.FAILURE), results("pay"));
    assertEquals(List.of(Result.IGNORED), results("shop"));
  }

  @Test
  void cacheFollowsTheRule() {
    fake.cacheResponses("pay", Duration.ofHours(1));
    PolicyFallback<String> cached = pay.policyFallback(String.class, json -> json);
    cached.execute("key", () -> "paid");
    assertEquals("paid", cached.execute("key", () -> "busy").value());
    PolicyFallback<String> excusing = pay.classify((result, error) -> Outcome.SUCCESS).policyFallback(String.class, json -> json);
    assertThrows(IOException.class, () -> excusing.execute("key", () -> fail(new IOException())));
    assertEquals("busy", cached.execute("key", () -> "busy").value());
  }

  @Test
  void ruleSeesNeitherRejectionNorTheCallersCancellation() {
    Service strict = pay.classify((result, error) -> BUSY);
    fake.openBreaker("other");
    assertEquals("later", strict.execute(() -> fake.service("other").execute(() -> "now"), error -> "later"));
    strict.callAsync(CompletableFuture::new).cancel(true);
    assertEquals(List.of(Result.ABANDONED), results("pay"));
  }

  @Test
  void brokenRuleIsLoggedAndAffectsOnlyItsCall() throws Exception {
    Service broken = pay.classify((result, error) -> result.equals("invalid") ? Outcome.of(null, "") : BUSY);
    List<String> logged = new ArrayList<>();
    Logger logger = Logger.getLogger("breakerd");
    logger.setFilter(entry -> logged.add(entry.getMessage()));
    try {
      assertEquals("later", broken.call(() -> fail(new IOException()), error -> "later"));
      assertEquals("invalid", broken.execute(() -> "invalid"));
      broken.execute(() -> "busy");
    } finally {
      logger.setFilter(null);
    }
    assertEquals(List.of("IOException", "", "busy"), fake.outcomes("pay").stream().map(Outcome::kind).toList());
    assertEquals(1, logged.stream().filter(message -> message.contains("classify has failed for \"pay\"")).count());
  }
}
