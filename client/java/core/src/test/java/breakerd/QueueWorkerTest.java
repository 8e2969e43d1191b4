package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import org.junit.jupiter.api.Test;

@StoppedClock
class QueueWorkerTest {
  private final FakeBreakerClient client = new FakeBreakerClient();
  private final Service service = client.service("payments").classify((result, error) ->
      result instanceof Integer status ? Outcome.ofStatus(status, header -> null) : (Outcome) result);
  private final Queue<String> queue = new ArrayDeque<>(List.of("a"));
  private final Queue<Object> replies = new ArrayDeque<>();
  private final List<String> events = new ArrayList<>();
  private final QueueWorker<String> worker =
      new QueueWorker<>(service, 1, this::answer, () -> answer("check"), (item, cause) -> answer("dead:" + cause));

  private Object answer(String event) throws Exception {
    events.add(event);
    Object reply = replies.poll();
    if (reply instanceof Exception error) {
      throw error;
    }
    return reply;
  }

  private void runTurn() throws Exception {
    worker.runTurn(queue, item -> events.add("finished"));
  }

  /** Calls beyond the script succeed. */
  private String drain(Object... script) throws Exception {
    replies.addAll(List.of(script));
    while (!queue.isEmpty()) {
      runTurn();
    }
    return String.join(" ", events);
  }

  @Test
  void onlyAFailureBetweenSuccessfulChecksUsesAnAttempt() throws Exception {
    queue.add("b");
    assertEquals("a check a check dead:400 finished b finished", drain(new IOException(), 200, 400, 200));
  }

  @Test
  void aFailedCheckRestoresTheAttempts() throws Exception {
    assertEquals("a check a check a check a finished", drain(500, 200, 401, 401, 401, 200));
  }

  @Test
  void throttledCallsNeitherUseNorRestoreAttempts() throws Exception {
    assertEquals("a check a a check check dead:500 finished", drain(500, 200, 429, 500, 429, 200));
  }

  @Test
  void rejectionsKeepTheItemWithoutABusyLoop() throws Exception {
    client.openBreaker("payments");
    runTurn();
    assertTrue(client.rejections("payments") <= 5);
    client.closeBreaker("payments");
    assertEquals("a finished", drain());
  }

  @Test
  void aRetryAfterOutlastsTheTurnButNotItsItem() throws Exception {
    replies.add(new Outcome(Outcome.Result.THROTTLED, "", false, Duration.ofHours(1), List.of()));
    runTurn();
    queue.remove();
    queue.add("b");
    assertEquals("a b finished", drain());
  }

  @Test
  void anItemStaysUntilItsDeadLetterIsStored() throws Exception {
    assertThrows(IOException.class, () -> drain(500, 200, 500, 200, new IOException()));
    assertEquals("a check a check dead:500 dead:500 finished", drain());
  }

  @Test
  void anInterruptionKeepsTheItem() throws Exception {
    assertThrows(InterruptedException.class, () -> drain(new InterruptedException()));
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, this::runTurn);
    assertEquals("a a finished", drain());
  }

  @Test
  void needsAnAttempt() {
    assertThrows(IllegalArgumentException.class, () -> new QueueWorker<>(service, 0, item -> 200, () -> 200, (item, why) -> {}));
  }
}
