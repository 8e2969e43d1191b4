package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.CompletableFuture.failedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.net.ConnectException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The second attempts of repeatable calls. */
@Tag("system")
@StoppedClock
class RepeatTest {
  private static final List<String> ALL = List.of("a", "b", "c");
  private static final String EQUAL = "weights pay 0 0 0";
  private static final Duration LONG = Duration.ofHours(1);

  @TempDir Path directory;

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final List<String> called = new CopyOnWriteArrayList<>();
  private final CompletableFuture<Object> first = new CompletableFuture<>();
  private final CompletableFuture<Object> second = new CompletableFuture<>();
  private BreakerClient client = fake;
  private Service pay = fake.service("pay").repeatable();
  private ScriptedAgent agent;

  /** The exception of an HTTP client. */
  public static final class StatusException extends Exception {
    private static final long serialVersionUID = 1L;
    private final int status;
    private final String header;

    StatusException(int status, String header) {
      this.status = status;
      this.header = header;
    }

    public int statusCode() {
      return status;
    }

    public Map<String, List<String>> headers() {
      return Map.of(header, List.of("0"));
    }
  }

  private static final class Body implements AutoCloseable {
    volatile boolean isClosed;

    @Override
    public void close() {
      isClosed = true;
    }
  }

  private void start(LocalBreaker local) {
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""), local);
    pay = client.service("pay").repeatable();
  }

  private void connect(int slots) throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.mayRetry = true;
    agent.weights = EQUAL;
    agent.slots.release(slots);
    start(null);
    pay.state();
    push("decision pay d 1000000  1 required 0 pay closed  own");
  }

  private void push(String lines) throws IOException {
    agent.send(lines);
    client.flush();
  }

  private void learnLatency() {
    for (int answer = 0; answer < 100; answer++) {
      pay.agent.balancer(pay).lateness().recordSuccess(1);
    }
  }

  private String refuseAtA(String instance) throws ConnectException {
    called.add(instance);
    if (instance.equals("a")) {
      throw new ConnectException(instance);
    }
    return instance;
  }

  private String callInOrder(Service service) throws ConnectException {
    return service.chooseInOrder(ALL, this::refuseAtA, error -> "fallback");
  }

  private CompletableFuture<Object> pending(String instance) {
    called.add(instance);
    return instance.equals("a") ? first : second;
  }

  private CompletableFuture<Object> startBoth() throws InterruptedException {
    learnLatency();
    List<String> reused = new ArrayList<>(ALL);
    CompletableFuture<Object> result = pay.chooseInOrderAsync(reused, this::pending);
    reused.clear();
    await(() -> called.size() == 2);
    return result;
  }

  private List<String> reported() {
    client.flush();
    return agent.fields("report", 3).stream().sorted().toList();
  }

  private long spendBudget() {
    return Stream.generate(() -> pay.agent.spendRetry(pay)).takeWhile(isAllowed -> isAllowed).count();
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void failuresAreRepeatedOnlyWithTheOption() throws IOException {
    connect(9);
    assertEquals("fallback", callInOrder(client.service("pay")));
    assertEquals("fallback", callInOrder(pay.withoutBreaker()));
    assertEquals("b", pay.execute(() -> callInOrder(pay.withWait(LONG))));
    assertEquals(List.of("failure", "failure", "success"), reported());
    assertEquals(List.of("repeated pay failed 1"), agent.lines("repeated.*"));
  }

  @Test
  void nestedCallsRunTwiceOnOneThreadAndThrowTheFirstError() {
    Thread caller = Thread.currentThread();
    Exception error = assertThrows(ConnectException.class, () -> pay.choose(ALL, entry -> pay.choose(List.of("x", "y"), inner -> {
      assertSame(caller, Thread.currentThread());
      called.add(entry);
      throw new ConnectException(entry);
    })));
    assertEquals(called.get(0), error.getMessage());
    assertEquals(2, called.size());
    assertEquals(2, called.stream().distinct().count());
  }

  @Test
  void someEndingsAreFinal() {
    for (Throwable ending : List.of(new StatusException(404, ""), new StatusException(429, ""), new TimeoutException(),
        new StatusException(500, "Retry-After"), new InterruptedException(), new LinkageError())) {
      called.clear();
      assertSame(ending, assertThrows(Throwable.class, () -> pay.choose(ALL, entry -> {
        called.add(entry);
        throw ending;
      })));
      assertEquals(1, called.size(), ending.toString());
    }
    fake.openBreaker("pay");
    assertThrows(RejectedException.class, () -> pay.choose(ALL, entry -> entry));
    assertEquals(1, fake.rejections("pay"));
  }

  @Test
  void anInterruptionOfTheSecondAttemptIsThrown() {
    assertThrows(InterruptedException.class, () -> pay.chooseInOrder(ALL, entry -> {
      throw new InterruptedException(refuseAtA(entry));
    }));
  }

  @Test
  void failuresThatOnlyAnInnerGuardSeesAreRepeated() throws IOException {
    assertEquals("b", pay.chooseInOrder(ALL, entry -> pay.execute(() -> refuseAtA(entry), error -> "error page")));
  }

  @Test
  void onlyTheUnusedResultIsClosed() {
    for (boolean isSaved : List.of(true, false)) {
      Map<String, Body> bodies = Map.of("a", new Body(), "b", new Body());
      Outcome failure = Outcome.of(Outcome.Result.FAILURE, "");
      Service judged = pay.classify((value, error) -> isSaved && value == bodies.get("b") ? null : failure);
      assertFalse(judged.chooseInOrder(ALL, bodies::get).isClosed);
      assertTrue(bodies.get(isSaved ? "a" : "b").isClosed);
    }
  }

  @Test
  void secondAttemptsNeedAnotherHealthyInstanceAndClosedBreaker() throws IOException {
    connect(9);
    assertThrows(ConnectException.class, () -> pay.chooseInOrder(List.of("a", "a", "http://a"), this::refuseAtA));
    push("weight pay b 1000000 1 0\n" + EQUAL);
    assertEquals("c", callInOrder(pay));
    push("weights pay 0 0 1000000");
    assertEquals("fallback", callInOrder(pay));
    push(EQUAL + "\ndecision pay d 1000000  1 required 0 pay ramping  own");
    assertEquals("fallback", callInOrder(pay));
  }

  @Test
  void trialsOfFailingEntriesAreRepeatedOnlyAfterFailure() throws Exception {
    connect(9);
    agent.weights = "weight pay a 1000000 1 0\n" + EQUAL;
    learnLatency();
    second.complete("b");
    final CompletableFuture<Object> result = pay.chooseInOrderAsync(ALL, this::pending);
    await(() -> !called.isEmpty());
    Thread.sleep(200);
    assertEquals(List.of("a"), called);
    first.completeExceptionally(new ConnectException());
    assertEquals("b", result.get());
  }

  @Test
  void jobsSpendBothBudgets() throws IOException {
    connect(9);
    assertEquals("b", callInOrder(pay.withWait(LONG)));
    assertEquals(9, spendBudget());
    assertEquals("b", callInOrder(pay.withWait(LONG)));
    assertThrows(StatusException.class, () -> pay.withWait(LONG).choose(ALL, entry -> {
      called.add(entry);
      throw new StatusException(503, "");
    }));
    assertEquals(5, called.size());
  }

  @Test
  void anOvertakenAttemptCountsOnlyAgainstItsInstance() throws Exception {
    connect(9);
    // A choice that awaits the weights would return the outer guard's permit as cancelled.
    new Choice(pay, ALL, true).weights().join();
    learnLatency();
    second.complete("b");
    assertEquals("b", pay.callAsync(() -> pay.callAsync(
        () -> pay.chooseInOrderAsync(ALL, entry -> pay.callAsync(() -> pending(entry))))).get());
    assertTrue(first.isCancelled());
    assertEquals(List.of("cancelled", "success"), reported());
    assertEquals(3, agent.lines("overdue pay a 1|chosen pay a 1 1 cancelled .*|repeated pay late 1").size());
  }

  @Test
  void guardsOfOtherServicesInsideTheLoserCountNothing() throws Exception {
    learnLatency();
    second.complete("b");
    assertEquals("b", pay.chooseInOrderAsync(ALL, entry -> fake.service("host").callAsync(() -> pending(entry))).get());
    assertEquals(List.of(Outcome.SUCCESS), fake.outcomes("host"));
  }

  @Test
  void losingSecondAttemptsCountNothing() throws Exception {
    connect(9);
    CompletableFuture<Object> result = startBoth();
    first.complete("a");
    assertEquals("a", result.get());
    await(second::isCancelled);
    assertEquals(List.of("cancelled", "success"), reported());
    assertEquals(List.of("repeated pay late 0"), agent.lines("repeated.*|(chosen|overdue) pay b.*"));
  }

  @Test
  void failedSecondAttemptsLeaveTheFirstRunning() throws Exception {
    second.completeExceptionally(new ConnectException("b"));
    CompletableFuture<Object> result = startBoth();
    await(() -> fake.outcomes("pay").size() == 1);
    first.completeExceptionally(new ConnectException("a"));
    assertEquals("a", result.exceptionally(Throwable::getMessage).get());
    assertEquals(List.of("a", "b"), called);
  }

  @Test
  void thePolicysFallbackKeepsTheSecondSuccess() throws Exception {
    learnLatency();
    fake.defaultValue("pay", "0");
    var answer = pay.policyFallback(Object.class, json -> (Object) json)
        .callAsync("key", () -> pay.chooseInOrderAsync(ALL, this::pending));
    await(() -> called.size() == 2);
    first.completeExceptionally(new ConnectException());
    second.complete("b");
    assertEquals("b", answer.get().value());
  }

  @Test
  void cancellingEndsBothAttempts() throws Exception {
    startBoth().cancel(true);
    await(() -> first.isCancelled() && second.isCancelled());
    assertEquals(List.of(Outcome.Result.ABANDONED), fake.outcomes("pay").stream().map(Outcome::result).toList());
  }

  @Test
  void resultsThatArriveLaterAreClosed() throws Exception {
    learnLatency();
    second.complete(new Body());
    Body winner = (Body) pay.chooseInOrderAsync(ALL, entry -> pending(entry).minimalCompletionStage()).get();
    Body loser = new Body();
    first.complete(loser);
    assertTrue(loser.isClosed);
    assertFalse(winner.isClosed);
  }

  @Test
  void refusalsAreSilentAndFree() throws Exception {
    connect(1);
    List<BreakerEvent> events = new CopyOnWriteArrayList<>();
    client.listen(events::add);
    learnLatency();
    second.complete("b");
    CompletableFuture<Object> result = pay.chooseInOrderAsync(ALL, this::pending);
    await(() -> agent.lines("acquire pay 0 1").size() >= 3);
    assertFalse(first.isDone());
    first.completeExceptionally(new TimeoutException());
    assertEquals("b", result.get());
    assertEquals(List.of("success", "timeout"), reported());
    assertEquals(List.of(), events);
    assertEquals(0, agent.sum("used", 3));
    assertEquals(9, spendBudget());
  }

  @Test
  void secondAttemptsDoNotPassWaitingCalls() throws Exception {
    connect(1);
    CompletableFuture<Object> result = pay.chooseInOrderAsync(ALL, this::pending, error -> completedFuture("fallback"));
    agent.isOpen = true;
    pay.withWait(LONG).acquireAsync();
    await(() -> agent.sum("waiting", 3) > 0);
    first.completeExceptionally(new ConnectException());
    assertEquals("fallback", result.get());
    assertEquals(List.of(), agent.lines("acquire pay 0 1"));
  }

  @Test
  void withoutAnAgentFiveLossesOrFailuresLeaveThePrimary() throws Exception {
    start(new LocalBreaker(2, LONG));
    learnLatency();
    for (int made = 0; made < 5; made++) {
      CompletableFuture<String> sick = made == 0 ? failedFuture(new ConnectException()) : new CompletableFuture<>();
      assertEquals("b", pay.chooseInOrderAsync(ALL, entry -> entry.equals("a") ? sick : completedFuture(entry)).get());
    }
    assertEquals("b", pay.chooseInOrder(ALL, entry -> entry));
  }
}
