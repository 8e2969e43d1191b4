package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Which calls pass a trip, and what the agent learns of them. */
@Tag("system")
@StoppedClock
class GateTest {
  @TempDir Path directory;

  private ScriptedAgent agent;
  private BreakerClient client;

  private Service connect() throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""));
    client.flush();
    Service pay = client.service("pay");
    pay.knownState();
    decide("d1 1000000  1 none 0 pay closed");
    return pay;
  }

  private void decide(String decision) throws IOException {
    agent.send("decision pay " + decision);
    client.flush();
  }

  private static void fail(Service service, int calls) {
    for (int made = 0; made < calls; made++) {
      service.acquire().report(Outcome.TIMEOUT);
    }
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void outerPermitCoversTenFailuresInARowAfterATrip() throws Exception {
    Service pay = connect();
    Service job = pay.withWait(Duration.ofHours(1));
    pay.execute(() -> {
      decide("d2 0 5000000 0 none 0 pay open");
      fail(job, 9);
      assertFalse(job.retries().allows(new IOException()));
      Permit rollback = pay.acquireAsync().join();
      assertEquals(Duration.ofSeconds(5), rollback.timeout().orElseThrow());
      assertThrows(RejectedException.class, pay::acquire, "a concurrent call");
      rollback.report(Outcome.SUCCESS);
      fail(pay, 10);
      return assertThrows(RejectedException.class, pay::acquire);
    });
    client.flush();
    assertEquals(List.of(), agent.fields("acquire", 1));
    assertEquals(2, agent.sum("used", 3));
    assertEquals(0, client.counters().unguarded());
  }

  @Test
  void forcedOpenRejectsInnerAndLiftedCalls() throws Exception {
    Service pay = connect();
    pay.execute(() -> {
      decide("d2 0  0 none 0 pay forced_open");
      return assertThrows(RejectedException.class, pay::acquire);
    });
    assertThrows(RejectedException.class, pay.lifted()::acquire);
  }

  @Test
  void outerPermitPassesTheLocalBreaker() {
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("absent"), DEADLINE, "", ""),
        new LocalBreaker(1, Duration.ofHours(1)));
    Service pay = client.service("pay");
    pay.execute(() -> {
      fail(pay, 3);
      return null;
    });
    assertThrows(RejectedException.class, pay::acquire);
  }

  @Test
  void callAsksAfterTenFailuresInARow() throws Exception {
    Service pay = connect();
    fail(pay, 9);
    pay.acquire().report(Outcome.SUCCESS);
    fail(pay, 10);
    assertEquals(List.of(), agent.fields("acquire", 1));
    fail(pay, 10);
    assertEquals(List.of("pay"), agent.fields("acquire", 1));
  }

  @Test
  void ownBreakersOfAServiceAreReportedTogether() throws Exception {
    Service pay = connect();
    List<OwnBreaker> breakers = List.of(pay.ownBreaker(), pay.ownBreaker());
    breakers.forEach(breaker -> breaker.setRejecting(true));
    breakers.forEach(OwnBreaker::countRejection);
    breakers.forEach(OwnBreaker::close);
    client.flush();
    assertEquals("10", String.join("", agent.fields("own", 2)).replaceAll("1+", "1"));
    assertEquals(2, agent.sum("own", 3));
  }
}
