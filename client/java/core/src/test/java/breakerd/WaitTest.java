package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Threads;
import breakerd.internal.link.Connection;
import breakerd.schedulers.NonBlockingThread;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

@Tag("system")
class WaitTest {
  private static final Duration SHORT = Duration.ofMillis(100);

  @TempDir Path directory;

  private final List<BreakerEvent> events = new CopyOnWriteArrayList<>();
  private final List<Integer> started = new CopyOnWriteArrayList<>();
  private ScriptedAgent agent;
  private BreakerClient client = new FakeBreakerClient();

  private Service connect(int workers) throws IOException {
    Path socket = directory.resolve("a");
    agent = new ScriptedAgent(socket);
    client = BreakerClient.create(new BreakerClient.Options(socket, DEADLINE, "", ""), null, workers)
        .withWait(ChronoUnit.FOREVER.getDuration());
    client.listen(events::add);
    return client.service("pay");
  }

  private void awaitQueued(int calls) throws InterruptedException {
    await(() -> agent.fields("waiting", 3).stream().reduce("", (earlier, later) -> later).equals(String.valueOf(calls)));
  }

  private List<CompletableFuture<Boolean>> queue(Service service, int calls) throws InterruptedException {
    List<CompletableFuture<Boolean>> results = new ArrayList<>();
    for (int number : IntStream.range(0, calls).toArray()) {
      results.add(service.callAsync(() -> completedFuture(started.add(number))));
      if (number == 0) {
        awaitQueued(1);
      }
    }
    return results;
  }

  private static RejectedException rejectionOf(Future<?> call) {
    return assertInstanceOf(RejectedException.class, assertThrows(ExecutionException.class, call::get).getCause());
  }

  /** Returns the counts of the lines {@code waiting}, {@code used} and {@code pool}. */
  private List<Long> rejections() {
    client.flush();
    return List.of(agent.sum("waiting", 4), agent.sum("used", 3), agent.sum("pool", 7));
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void callsLeaveInOrderAndCancelledOnesAreInvisible() throws Exception {
    List<CompletableFuture<Boolean>> calls = queue(connect(0), 6);
    calls.get(0).cancel(false);
    calls.get(3).completeExceptionally(new TimeoutException());
    awaitQueued(4);
    agent.slots.release();
    calls.get(5).get();
    assertEquals(List.of(1, 2, 4, 5), started);
    assertEquals(List.of(0L, 0L, 0L), rejections());
    assertEquals(List.of(), events);
    assertEquals("31536000000000", agent.fields("acquire", 3).get(0));
    awaitQueued(0);
  }

  @Test
  void expiredCallGetsOneRejection() throws Exception {
    Service pay = connect(0).withWait(SHORT);
    long began = System.nanoTime();
    CompletableFuture<Permit> other = pay.acquireAsync();
    RejectedException rejected = assertThrows(RejectedException.class, pay::acquire);
    assertTrue(System.nanoTime() - began >= SHORT.toNanos());
    assertNotSame(rejected, rejectionOf(other));
    assertTrue(rejected.retryAfter().orElseThrow().toSeconds() < 30);
    assertEquals(List.of(2L, 0L, 0L), rejections());
    assertEquals(2, events.size());
  }

  @Test
  void interruptionEndsTheWaitWithoutFallback() throws Exception {
    Service pay = connect(0);
    FutureTask<String> call = new FutureTask<>(() -> pay.call(() -> "sent", error -> "fallback"));
    Thread caller = Threads.daemon("caller", call);
    caller.start();
    awaitQueued(1);
    Thread.currentThread().interrupt();
    assertThrows(CancellationException.class, pay::acquire);
    assertTrue(Thread.interrupted());
    caller.interrupt();
    assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, call::get).getCause());
    awaitQueued(0);
    assertEquals(List.of(0L, 0L, 0L), rejections());
    assertEquals(List.of(), agent.fields("report", 3));
  }

  @Test
  void callersDeadlineAfterWaitIsNoTimeout() throws Exception {
    CompletableFuture<Object> hanging = new CompletableFuture<>();
    CompletableFuture<Object> result = connect(0).callAsync(() -> hanging);
    awaitQueued(1);
    agent.slots.release();
    await(() -> hanging.getNumberOfDependents() > 0);
    result.completeExceptionally(new TimeoutException());
    await(hanging::isDone);
    client.flush();
    // A call that is abandoned at once counts as cancelled.
    assertTrue(agent.fields("report", 3).get(0).matches("abandoned|cancelled"));
  }

  @Test
  void lossOfTheAgentReleasesCallsGradually() throws Exception {
    List<CompletableFuture<Boolean>> calls = queue(connect(0), 11);
    long began = System.nanoTime();
    agent.stop();
    calls.get(10).get();
    assertTrue(System.nanoTime() - began >= 0.5e9 * Math.log(2));
    assertEquals(11, client.counters().unguarded());
  }

  @Test
  void poolWaitIsHiddenAndCountedByThePool() throws Exception {
    Service pay = connect(0);
    agent.refusal = "rejected  pay closed pool_wait own 1000";
    assertEquals("pool_full", rejectionOf(pay.withWait(SHORT).acquireAsync()).code());
    assertEquals(List.of(0L, 0L, 1L), rejections());
  }

  @Test
  void localLimitCountsOnlyTheFinalRejection() throws Exception {
    Service pay = connect(0).withoutBreaker();
    Permit held = pay.acquire();
    client.flush();
    agent.send("limits pay enforce 1");
    client.flush();
    CompletableFuture<Permit> next = pay.acquireAsync();
    assertEquals("max_concurrent", rejectionOf(pay.withWait(SHORT).acquireAsync()).code());
    held.report(Outcome.SUCCESS);
    next.get().report(Outcome.SUCCESS);
    assertEquals(List.of(0L, 1L, 0L), rejections());
  }

  @Test
  @StoppedClock
  void reserveHoldsBackAttemptsAndCountsWaiters() throws Exception {
    Service pay = connect(9).withoutBreaker();
    List<Permit> held = Stream.generate(pay::acquire).limit(7).toList();
    client.flush();
    agent.send("limits pay enforce 0 100 1000 0");
    client.flush();
    CompletableFuture<Permit> hasty = pay.withWait(SHORT).acquireAsync();
    VirtualClock.advance(SHORT);
    assertEquals("pool_full", rejectionOf(hasty).code());
    CompletableFuture<Permit> next = pay.acquireAsync();
    Pool pool = pay.tally.shares[0].pool;
    assertEquals(8, pool.heldWithQueued());
    held.forEach(permit -> permit.report(Outcome.CANCELLED));
    next.get().report(Outcome.SUCCESS);
    assertEquals(0, pool.heldWithQueued());
    assertEquals(List.of(0L, 0L, 1L), rejections());
  }

  @Test
  void outerGuardGivesUpTheSlotThatAnInnerCallWaitsFor() throws Exception {
    Service pay = connect(0);
    agent.slots.release();
    pay.call(() -> {
      Permit borrower = pay.acquire();
      CompletableFuture<Boolean> second = queue(pay, 1).get(0);
      borrower.report(Outcome.SUCCESS);
      return second.get();
    });
    client.flush();
    assertEquals(List.of("success", "success"), agent.fields("report", 3));
  }

  @Test
  void eventLoopIsNotBlocked() throws Exception {
    Service pay = connect(0);
    FutureTask<Future<String>> task = new FutureTask<>(() -> {
      assertThrows(RejectedException.class, pay::acquire);
      return pay.callAsync(() -> completedFuture("sent"));
    });
    new NonBlockingThread(task).start();
    assertFalse(task.get().isDone());
    agent.slots.release();
    assertEquals("sent", task.get().get());
  }

  @Test
  void fullOrClosedClientRejects() throws Exception {
    List<CompletableFuture<Boolean>> calls = queue(connect(0), WaitQueues.CALLS_MAX + 1);
    assertEquals("failure_rate", rejectionOf(calls.get(WaitQueues.CALLS_MAX)).code());
    calls.subList(2, calls.size()).forEach(call -> call.complete(false));
    client.close();
    assertEquals("failure_rate", rejectionOf(calls.get(1)).code());
    assertEquals(3, agent.sum("waiting", 4));
  }

  @Test
  void closingRejectsACallInItsFirstAttempt() throws Exception {
    Service pay = connect(0);
    agent.unanswered = "acquire .*|sync";
    CompletableFuture<Permit> call = pay.acquireAsync();
    await(() -> !agent.lines("acquire .*").isEmpty());
    Threads.daemon("closing", client::close).start();
    assertEquals("unconfirmed", rejectionOf(call).code());
    agent.send("granted  p1 1000000  1");
    await(() -> agent.fields("report", 3).equals(List.of("cancelled")));
    agent.stop();
  }

  @Test
  void callsWithoutAWaitAreSentIfTheAgentHoldsThemAtClosing() throws Exception {
    Service pay = connect(0).withWait(null);
    agent.refusal = "rejected  pay closed pool_wait own 1000";
    FutureTask<Permit> blocking = new FutureTask<>(pay::acquire);
    Threads.daemon("caller", blocking).start();
    await(() -> !agent.lines("acquire .*").isEmpty());
    CompletableFuture<Permit> deferred = pay.acquireAsync();
    client.close();
    blocking.get().report(Outcome.SUCCESS);
    deferred.get().report(Outcome.SUCCESS);
    assertEquals(2, client.counters().unguarded());
  }

  @Test
  void waitingCallsKeepTheBackoffShort() throws Exception {
    // The connection asks for waiting calls after each short part of a pause.
    List<String> steps = new CopyOnWriteArrayList<>();
    var options = new BreakerClient.Options(directory.resolve("absent"), null, "", "");
    Connection connection = new Connection(options, new Outbox(), new Connection.Listener() {
      @Override
      public void receive(Line line) {}

      @Override
      public void lose(String problem) {
        steps.add("attempt");
      }

      @Override
      public boolean hasWaitingCalls() {
        steps.add("part");
        return true;
      }
    });
    Threads.daemon("connection", connection).start();
    await(() -> steps.stream().filter("part"::equals).count() >= 6);
    connection.close();
    assertFalse(String.join(" ", steps).contains("part part"), steps::toString);
  }

  @Test
  void fakeNeverWaitsAndOnlyJobsRetryWhileOpen() {
    FakeBreakerClient fake = new FakeBreakerClient().withWait(SHORT);
    fake.openBreaker("pay");
    Service job = fake.service("pay").withWait(Duration.ofHours(1));
    assertThrows(RejectedException.class, job::acquire);
    assertFalse(job.retries().allows(rejectionOf(job.callAsync(() -> null))));
    assertTrue(job.retries().allows(new IOException()));
    assertFalse(job.withWait(Duration.ofSeconds(3)).retries().allows(new IOException()));
    assertThrows(IllegalArgumentException.class, () -> job.withWait(SHORT.negated()));
  }
}
