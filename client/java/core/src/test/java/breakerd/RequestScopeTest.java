package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Protocol.Progress;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

@Tag("system")
@StoppedClock
class RequestScopeTest {
  private static final String CONTINUED = "acquire \\S+ 0 \\d+ 0 \\S* \\d \\d+";
  private static final Executor NEW_THREAD = task -> new Thread(task).start();

  @TempDir Path directory;

  private final RequestScope scope = RequestScope.open();
  private ScriptedAgent agent;
  private BreakerClient client = new FakeBreakerClient();

  private Service connect() throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.mayRetry = true;
    agent.slots.release(10);
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""));
    client.flush();
    return client.service("pay");
  }

  private void decide(String state, int share) throws IOException {
    agent.send("decision pay d1 " + share + "  0 none 0 pay " + state + " ramp own  limited");
    client.flush();
  }

  private boolean continues(Service service) {
    int before = agent.lines(CONTINUED).size();
    service.acquire().report(Outcome.CANCELLED);
    return agent.lines(CONTINUED).size() > before;
  }

  @AfterEach
  void close() {
    scope.close();
    client.close();
  }

  @Test
  void agentDecidesTheCallsThatTheCopyWouldReject() throws IOException {
    Service pay = connect();
    pay.execute(() -> 1);
    decide("ramping", 1);
    pay.execute(() -> 1);
    pay.acquireAsync().join().report(Outcome.SUCCESS);
    pay.callAsync(() -> CompletableFuture.completedFuture(1)).join();
    pay.choose(List.of("a:1"), host -> 1);
    agent.isOpen = true;
    assertEquals("failure_rate", assertThrows(RejectedException.class, pay::acquire).code());
    assertEquals(5, agent.lines(CONTINUED).size());
    scope.close();
    assertEquals("ramp", assertThrows(RejectedException.class, pay::acquire).code());
  }

  @Test
  void onlyAnAnswerToTheSameClientBeginsTheRequest() throws IOException {
    client.service("pay").execute(() -> 1);
    Service pay = connect();
    pay.execute(() -> pay.execute(() -> {
      throw new IOException();
    }, error -> "fallback"));
    assertFalse(continues(pay));
    pay.acquire().report(Outcome.ofStatus(404, header -> null));
    assertTrue(continues(pay));
    assertFalse(continues(client.service("payroll")));
  }

  @Test
  void responseBeginsTheRequestBeforeItsBodyEnds() throws IOException {
    Service pay = connect();
    Permit download = pay.acquire();
    download.responded();
    assertTrue(continues(pay));
    download.report(Outcome.SUCCESS);
  }

  @Test
  void successAfterTheTimeoutBeginsNoRequest() throws Exception {
    Service pay = connect();
    pay.state();
    agent.send("decision pay d1 1000000 1000 1 none 1 pay closed  own");
    client.flush();
    Permit late = pay.acquire();
    VirtualClock.advance(late.timeout().orElseThrow().plusMillis(1));
    late.report(Outcome.SUCCESS);
    decide("ramping", 1);
    assertThrows(RejectedException.class, pay::acquire);
  }

  @Test
  void fiftyCallsContinueWhetherOrNotTheyAsk() throws IOException {
    Service pay = connect();
    pay.execute(() -> 1);
    decide("closed", 1_000_000);
    for (int call = 0; call < 49; call++) {
      pay.execute(() -> pay.execute(() -> 1));
    }
    assertEquals(List.of(), agent.lines(CONTINUED));
    decide("ramping", 1);
    assertTrue(continues(pay));
    assertThrows(RejectedException.class, pay::acquire);
  }

  @Test
  void scopeIsJoinedAndCarriedUntilItEnds() throws IOException {
    Service pay = connect();
    pay.execute(() -> 1);
    RequestScope.open().close();
    Executor carrying = EnclosingGuards.current().around(NEW_THREAD);
    assertTrue(CompletableFuture.supplyAsync(() -> continues(pay), carrying).join());
    assertFalse(CompletableFuture.supplyAsync(() -> continues(pay), NEW_THREAD).join());
    Permit other = client.service("other").acquire();
    assertTrue(CompletableFuture.supplyAsync(() -> other.run(() -> continues(pay)), NEW_THREAD).join());
    scope.close();
    assertFalse(CompletableFuture.supplyAsync(() -> continues(pay), carrying).join());
  }

  @Test
  void detachedScopeInheritsNothingAndSpansCallbacks() throws IOException {
    Service pay = connect();
    pay.execute(() -> 1);
    try (RequestScope served = RequestScope.detached()) {
      for (int callback = 0; callback < 2; callback++) {
        RequestScope.Entry entry = served.enter();
        try (entry) {
          assertEquals(callback > 0, continues(pay));
          pay.execute(() -> 1);
        }
      }
    }
    assertTrue(continues(pay));
  }

  @Test
  void waitingCallMakesItsFirstAttemptAheadOfTheQueue() throws Exception {
    Service pay = connect().withWait(Duration.ofHours(1));
    pay.execute(() -> 1);
    agent.isOpen = true;
    NEW_THREAD.execute(pay::acquireAsync);
    await(() -> agent.fields("waiting", 3).contains("1"));
    pay.acquireAsync();
    await(() -> agent.fields("waiting", 3).contains("2"));
    assertEquals(1, agent.lines(CONTINUED).size());
  }

  @Test
  void progressIsThatOfTheLongestPrefixWithinTheBounds() {
    RequestHistory history = new RequestHistory();
    history.recordAnswer(client.service("a/b/c"), 0);
    history.recordAnswer(client.service("a/x"), 4000);
    assertEquals(new Progress(3, 9), history.progress(client.service("a/b/c/d"), 9000));
    assertEquals(new Progress(1, 5), history.progress(client.service("a/bc"), 9000));
    assertNull(history.progress(client.service("a/x"), 30_000_000_001L));
    for (int name = 5; name <= 257; name++) {
      history.recordAnswer(client.service("s" + name), 0);
      assertEquals(name <= 256, history.countCall(client.service("s" + name)));
    }
  }
}
