package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.Protocol.Limits;
import breakerd.Protocol.Mode;
import breakerd.internal.pool.PoolSize;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Nested guards under {@code max_concurrent: 1}. */
@Tag("system")
@StoppedClock
class HeldSlotTest {
  private static final Duration LONG = Duration.ofHours(1);

  @TempDir Path directory;

  private final Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
  private ScriptedAgent agent;
  private BreakerClient client;

  private Service start() {
    var options = new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", "");
    client = new BreakerClient(Link.start(options, tallies));
    client.flush();
    tallies.named("db").limits = new Limits(Mode.OFF, 1);
    return client.service("db");
  }

  private Service connect() throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.mayRetry = true;
    agent.slots.release();
    return start();
  }

  private static void assertFull(Service service) {
    assertEquals("max_concurrent", assertThrows(RejectedException.class, service::acquire).code());
  }

  /** Returns the lines about permits, without the outcomes of reports. */
  private List<String> conversation() {
    client.flush();
    return agent.lines("(acquire|hold|report|release) .*").stream().map(line -> line.replaceAll("(p\\d+) .*", "$1")).toList();
  }

  @AfterEach
  void noSlotIsLeaked() throws InterruptedException {
    client.close();
    await(() -> tallies.all().stream().allMatch(tally -> tally.takenSlots.get() == 0));
  }

  @Test
  void eachLevelHoldsItsPermit() throws IOException {
    Service db = connect();
    Service query = client.service("db/q");
    db.execute(() -> query.execute(() -> query.execute(() -> 1) + query.execute(() -> 2)));
    assertEquals(
        List.of("acquire db 0", "hold db p1", "report db p1", "acquire db/q 1000000 0 0 p1", "hold db/q p2", "report db/q p2",
            "acquire db/q 0 0 0 p2", "report db/q p3", "release db/q p2", "release db p1"), conversation());
  }

  @Test
  void slotStaysTakenBetweenInnerCallsAndUntilTheLastOneEnds() {
    Service db = start();
    Permit outer = db.acquire();
    for (Outcome outcome : List.of(Outcome.SUCCESS, Outcome.TIMEOUT, Outcome.CANCELLED)) {
      outer.run(db::acquire).report(outcome);
      assertFull(db);
    }
    Permit last = outer.run(db::acquire);
    assertThrows(RejectedException.class, () -> outer.run(db::acquire));
    outer.report(Outcome.SUCCESS);
    assertFull(db);
    last.report(Outcome.SUCCESS);
  }

  @Test
  void waitingInnerCallsTakeTurnsAheadOfOutsideCalls() throws Exception {
    Service db = start();
    Service job = db.withWait(LONG);
    Permit outer = job.acquire();
    CompletableFuture<Permit> outside = job.acquireAsync();
    for (CompletableFuture<Permit> inner : outer.run(() -> Stream.generate(job::acquireAsync).limit(5).toList())) {
      Permit running = inner.get();
      assertThrows(RejectedException.class, () -> outer.run(db::acquire), "no call runs beside the borrower");
      running.report(Outcome.SUCCESS);
    }
    assertFalse(outside.isDone());
    outer.report(Outcome.SUCCESS);
    outside.get().report(Outcome.SUCCESS);
  }

  @Test
  void waitingCallOutlivesItsOuterGuard() throws Exception {
    Service job = start().withWait(LONG);
    List<CompletableFuture<Permit>> calls = job.execute(() -> Stream.generate(job::acquireAsync).limit(3).toList());
    for (CompletableFuture<Permit> call : calls) {
      Permit running = call.get();
      assertEquals(1, tallies.named("db").takenSlots.get());
      running.report(Outcome.SUCCESS);
    }
  }

  @Test
  void rollbackDisplacesAnUnansweredAttempt() throws Exception {
    Service db = connect();
    Permit outer = db.acquire();
    agent.isOpen = true;
    Permit first = outer.run(db::acquire);
    CompletableFuture<Permit> waiting = outer.run(db.withWait(LONG)::acquireAsync);
    agent.unanswered = "acquire .* p1";
    first.report(Outcome.TIMEOUT);
    agent.send("decision db d2 0  0 none 0 db open");
    await(() -> db.knownState() == State.OPEN && !agent.lines(agent.unanswered).isEmpty());
    Permit rollback = outer.run(db::acquire);
    agent.unanswered = "";
    agent.send("granted  p9 1000000  1");
    await(() -> !agent.lines("report db p9 cancelled.*").isEmpty());
    assertFalse(waiting.isDone());
    waiting.cancel(false);
    rollback.report(Outcome.SUCCESS);
    outer.report(Outcome.SUCCESS);
  }

  @Test
  void droppedPermitReleasesItsSlot() throws Exception {
    Service db = connect();
    db.acquire().run(db::acquire).report(Outcome.TIMEOUT);
    Conditions.collectUntil(() -> conversation().contains("release db p1"));
    assertEquals(List.of("acquire db 0", "hold db p1", "report db p1", "release db p1"), conversation());
  }
}
