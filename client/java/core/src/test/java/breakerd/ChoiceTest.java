package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.stream.Collectors.toSet;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.internal.base.Outbox;
import breakerd.internal.choose.WeightFeed;
import breakerd.schedulers.NonBlockingThread;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.net.ConnectException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Calls that choose their instance. */
@Tag("system")
@StoppedClock
class ChoiceTest {
  private static final List<String> BOTH = List.of("a", "b");
  private static final Duration LONG = Duration.ofHours(1);

  @TempDir Path directory;

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private BreakerClient client = fake;
  private ScriptedAgent agent;

  private Service start(LocalBreaker local) {
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""), local);
    return client.service("pay");
  }

  private Service connect(String weights) throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.mayRetry = true;
    agent.weights = weights;
    agent.slots.release(10);
    return start(null);
  }

  private static String refuse(String instance) throws ConnectException {
    throw new ConnectException(instance);
  }

  private static String describe(Throwable error) {
    return error instanceof RejectedException rejected ? rejected.code() : error.getMessage();
  }

  private static CompletableFuture<String> chooseOnLoop(Service service) throws Exception {
    var task = new FutureTask<>(() -> service.chooseInOrderAsync(BOTH, CompletableFuture::completedFuture));
    new NonBlockingThread(task).start();
    return task.get();
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void theFirstChoiceAwaitsTheWeightsWithoutBlockingAnEventLoop() throws Exception {
    Service pay = connect("");
    client.flush();
    agent.unanswered = "choosing.*|sync";
    CompletableFuture<String> chosen = chooseOnLoop(pay);
    await(() -> agent.lines("sync").size() == 2);
    assertFalse(chosen.isDone());
    agent.send("weight pay a 0 0 1\nweights pay 0 0 0\nsynced");
    assertEquals("b", chosen.get());
    agent.unanswered = "";
    assertEquals(List.of("choosing pay 2", "acquire pay 0"), agent.lines("(choosing|acquire) .*"));
  }

  @Test
  void subscriptionsAreRenewedAndExpire() {
    Outbox outbox = new Outbox();
    outbox.noteHeartbeat();
    WeightFeed feed = new WeightFeed("pay", outbox);
    assertNotNull(feed.offer(2, 0));
    List.of(2, 4, 3).forEach(length -> assertNull(feed.offer(length, 0)));
    assertNull(feed.offer(1, TimeUnit.SECONDS.toNanos(5)));
    assertNotNull(feed.offer(1, TimeUnit.SECONDS.toNanos(55)));
    assertEquals("2431", outbox.take(Outbox.Discard.NONE).replaceAll("\\D", ""));
    outbox.noteDisconnect();
    outbox.noteHeartbeat();
    assertNotNull(feed.offer(1, TimeUnit.SECONDS.toNanos(55)));
  }

  @Test
  void anInnerFailureNamesItsInstanceBeforeItsReport() throws IOException {
    Service pay = connect("weights pay 0 0 0");
    String url = "http://user:secret@a/";
    assertEquals(url, pay.choose(List.of(url), entry -> pay.execute(() -> refuse(entry), ChoiceTest::describe)));
    client.flush();
    assertEquals(List.of("chosen pay a 1 0", "report pay p1"),
        agent.lines("(chosen|report) .*").stream().map(line -> line.split(" failure ")[0]).toList());
  }

  @Test
  void hangingCallsAreOverdueOnceAndRepelOthers() throws Exception {
    Service pay = connect("weights pay 0 1000 0");
    CompletableFuture<String> hanging = new CompletableFuture<>();
    pay.chooseAsync(List.of("a"), entry -> hanging);
    // The call begins once the weights have arrived.
    await(() -> hanging.getNumberOfDependents() > 0);
    VirtualClock.advance(Duration.ofMillis(1));
    await(() -> !agent.lines("overdue pay a 1").isEmpty());
    for (int made = 0; made < 8; made++) {
      assertEquals("b", pay.choose(BOTH, entry -> entry));
    }
    hanging.complete("");
    client.flush();
    assertEquals(2, agent.lines("overdue pay a 1|chosen pay a 1 1 success .*").size());
    assertEquals(8, agent.sum("chosen pay b", 3));
  }

  @Test
  void guardedInstanceThatRejectsIsSkipped() throws Exception {
    Service pay = connect("weights pay 1 0 0");
    List<BreakerEvent> events = new ArrayList<>();
    client.listen(events::add);
    agent.openEndpoints = "pay/a";
    assertEquals("b", pay.chooseInOrder(BOTH, entry -> entry));
    assertEquals("b", pay.withWait(LONG).chooseInOrder(BOTH, entry -> entry));
    assertEquals("b", chooseOnLoop(pay).get());
    assertEquals(List.of(), events);
    agent.openEndpoints = "pay/.";
    assertEquals("failure_rate", pay.choose(BOTH, entry -> entry, ChoiceTest::describe));
    assertEquals(1, events.size());
  }

  @Test
  void waitingCallsTakeAnyInstanceThatReturns() throws Exception {
    Service pay = connect("weight pay a 0 0 1\nweight pay b 0 0 1\nweights pay 0 0 0");
    agent.openEndpoints = "pay/.";
    List<String> reused = new ArrayList<>(BOTH);
    final CompletableFuture<String> chosen = pay.withWait(LONG).chooseInOrderAsync(reused, entry -> completedFuture(entry));
    reused.clear();
    await(() -> agent.lines("acquire pay/a .*").size() > 1);
    agent.weights = "weight pay a 0 0 1\nweights pay 0 0 0";
    agent.send(agent.weights);
    assertEquals("b", chosen.get());
  }

  @Test
  void retriesPreferAnotherInstanceUnlessItIsFarWorse() throws IOException {
    Service pay = connect("weight pay sick 1 1 0\nweights pay 0 0 0");
    for (int made = 0; made < 20; made++) {
      String failed = pay.choose(BOTH, ChoiceTest::refuse, ChoiceTest::describe);
      assertNotEquals(failed, CompletableFuture.supplyAsync(() -> pay.choose(BOTH, entry -> entry)).join());
      assertNotEquals(failed, pay.choose(BOTH, entry -> entry));
    }
    pay.choose(List.of("a"), ChoiceTest::refuse, ChoiceTest::describe);
    assertEquals("a", pay.choose(List.of("a", "sick"), entry -> entry));
  }

  @Test
  void anInstanceThatIsOutIsTheLastResortOfBalancersThatMakeTests() throws IOException {
    Service pay = connect("out pay a\nweight pay forced 0 0 1\nweights pay 0 0 0");
    for (int made = 0; made < 20; made++) {
      assertEquals("b", pay.choose(BOTH, entry -> entry));
    }
    assertEquals("a", pay.choose(List.of("a", "forced"), entry -> entry));
    assertEquals("a", pay.chooseInOrder(BOTH, entry -> entry));
    Route route = pay.acquire().route();
    assertEquals(Set.copyOf(BOTH), Stream.generate(() -> route.pick(BOTH, false, () -> {}).get()).limit(100).collect(toSet()));
    assertEquals(Set.copyOf(BOTH), Stream.generate(() -> route.pickInTurn(BOTH, () -> {}).get()).limit(2).collect(toSet()));
  }

  @Test
  void firstChoiceTestsAvoidedInstanceAndReportsIt() throws IOException {
    Service pay = connect("out pay a\ntest pay a\ntest pay b\nweights pay 0 0 0");
    assertEquals(List.of("a", "b", "b"), Stream.generate(() -> pay.choose(BOTH, entry -> entry)).limit(3).toList());
    client.flush();
    assertEquals(List.of("testing pay a"), agent.lines("testing .*"));
  }

  @Test
  void orderedRetriedAndRejectedCallsLeaveATestToTheNext() throws IOException {
    Service pay = connect("out pay a\ntest pay a\nweights pay 0 0 0");
    assertEquals("b", pay.chooseInOrder(List.of("b", "a"), entry -> entry));
    pay.choose(List.of("c"), ChoiceTest::refuse, ChoiceTest::describe);
    assertEquals("b", pay.choose(BOTH, entry -> entry));
    agent.isOpen = true;
    assertEquals("failure_rate", pay.choose(BOTH, entry -> entry, ChoiceTest::describe));
    assertEquals(List.of(), agent.lines("testing .*"));
    agent.isOpen = false;
    assertEquals("a", pay.choose(BOTH, entry -> entry));
  }

  @Test
  void theLocalBreakerOpensOnlyIfAllInstancesFail() throws IOException {
    Service pay = start(new LocalBreaker(2, LONG));
    List<String> chosen = new ArrayList<>();
    for (int made = 0; made < 8; made++) {
      chosen.add(pay.chooseInOrder(BOTH, ChoiceTest::refuse, ChoiceTest::describe));
    }
    assertEquals("a a a a a b b local_breaker", String.join(" ", chosen));
  }

  @Test
  void theFakeChoosesAlsoInsideOtherGuards() {
    Service pay = fake.service("pay");
    assertThrows(IllegalArgumentException.class, () -> pay.choose(List.of(), entry -> entry, ChoiceTest::describe));
    fake.openBreaker("pay/a");
    assertEquals("b", pay.execute(() -> pay.chooseInOrder(BOTH, entry -> entry)));
    assertEquals(List.of(Outcome.SUCCESS), fake.outcomes("pay"));
    fake.openBreaker("pay/b");
    assertEquals("test", pay.withWait(LONG).choose(BOTH, entry -> entry, ChoiceTest::describe));
  }
}
