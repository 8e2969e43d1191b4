package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import breakerd.Protocol.Decision;
import breakerd.Protocol.Terms;
import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.call.Ended;
import breakerd.internal.pool.PoolSize;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.grpc.Status;
import jakarta.ws.rs.WebApplicationException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The lines that calls produce for the agent. */
@Tag("system")
@StoppedClock
class ReportingTest {
  private final Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
  private final Outbox outbox = tallies.outbox;
  private final Tally tally = tallies.named("pay");
  private final Service pay = new Service(granting(), "pay", 0);
  private Terms terms = Terms.unguarded(0);

  /** Returns a fake agent whose grants come from the real tally. */
  private Agent granting() {
    Agent fake = new FakeBreakerClient().agent;
    return (Agent) Proxy.newProxyInstance(Agent.class.getClassLoader(), new Class<?>[] {Agent.class},
        (self, method, values) -> method.getName().equals("acquire") ? tally.allow(terms, true) : method.invoke(fake, values));
  }

  private long inFlight() {
    return new Line(tally.drain().split("\t")).number(4);
  }

  private List<Line> outcomes(Outbox.Discard discard) {
    return outbox.take(discard).lines().filter(line -> !line.startsWith("used")).map(line -> new Line(line.split("\t"))).toList();
  }

  @Test
  void failuresThatSuccessHasFollowedAreNotSentAfterAnAbsence() {
    tallies.named("search").report(terms, Outcome.TIMEOUT, 0);
    List.of(Outcome.TIMEOUT, Outcome.TIMEOUT, Outcome.SUCCESS, Outcome.TIMEOUT).forEach(outcome -> pay.acquire().report(outcome));
    assertEquals(List.of("report search", "succeeded pay", "report pay"),
        outcomes(Outbox.Discard.OUTDATED).stream().map(line -> line.text(0) + " " + line.text(1)).toList());
    assertEquals(2, outbox.outcomesLost());
  }

  private Permit inStage(int stage) {
    Permit permit = pay.acquire();
    permit.setStage(stage);
    return permit;
  }

  @Test
  void queuedCallsAreInFlightOnlyWhileTheServiceStalls() {
    final Permit queued = inStage(Grant.QUEUED);
    assertEquals(0, inFlight());
    Permit sent = inStage(Grant.SENT);
    assertEquals(2, inFlight());
    sent.responded();
    assertEquals(0, inFlight());
    sent.reading();
    sent.noteHeard();
    assertEquals(1, inFlight());
    sent.report(Outcome.SUCCESS);
    queued.report(Outcome.ABANDONED);
    inStage(Grant.NO_STAGE);
    assertEquals(1, inFlight());
    assertEquals(List.of("1", "cancelled"), outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(3)).toList());
  }

  @Test
  void timeoutAfterALongerQueueIsAbandonedOnceWithTheServicesTime() throws Exception {
    String answer = pay.execute(() -> {
      Permit call = inStage(Grant.QUEUED);
      VirtualClock.advance(Duration.ofMillis(500));
      call.setStage(Grant.SENT);
      VirtualClock.advance(Duration.ofMillis(10));
      call.report(Outcome.TIMEOUT);
      throw new TimeoutException();
    }, error -> "fallback");
    assertEquals("fallback", answer);
    List<Line> lines = outcomes(Outbox.Discard.NONE);
    assertEquals(List.of("abandoned"), lines.stream().map(line -> line.text(3)).toList());
    assertEquals(10, lines.get(0).number(4) / 1000);
  }

  @Test
  void deadConnectionIsNeitherFailureNorSuccessForTheLocalBreaker() {
    Tallies alone = new Tallies(new LocalBreaker(2, Duration.ofHours(1)), PoolSize.UNKNOWN);
    alone.problem = "no agent";
    Tally local = alone.named("pay");
    Agent fake = new FakeBreakerClient().agent;
    Service service = new Service((Agent) Proxy.newProxyInstance(Agent.class.getClassLoader(), new Class<?>[] {Agent.class},
        (self, method, values) -> method.getName().equals("acquire") ? local.allowUndecided(true, false, null)
            : method.invoke(fake, values)), "pay", 0);
    Outcome reset = Outcome.of(Result.FAILURE, "connect");
    service.acquire().report(reset);
    Permit excused = service.acquire();
    excused.noteDeadConnection();
    excused.report(reset);
    service.acquire().report(reset);
    assertThrows(RejectedException.class, service::acquire);
  }

  @Test
  void untimedSuccessesKeepTheirOrderAndTicket() {
    for (String ticket : List.of("d1", "d2")) {
      tally.follow(Decision.of(new Line("decision", "pay", ticket)));
      for (Outcome outcome : List.of(Outcome.SUCCESS, Outcome.TIMEOUT, Outcome.SUCCESS, Outcome.SUCCESS)) {
        tally.allow(tally.decision.terms(), false).settle(new Ended(outcome, 0));
      }
    }
    tally.forget();
    assertEquals(0, inFlight());
    assertEquals(List.of("d1 1", "d1 timeout", "d1 2", "d2 1", "d2 timeout", "d2 2"),
        outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(2) + " " + line.text(3)).toList());
  }

  @Test
  void onlyIgnoredExceptionsCarryTheirKind() {
    pay.acquire().report(Outcome.ofException(new SQLException("duplicate", "23505")));
    pay.acquire().report(Outcome.of(Result.IGNORED, "mine"));
    assertEquals(List.of("sql_23505 SQLException,Exception,Throwable", " "),
        outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(5) + " " + line.text(8)).toList());
  }

  @Test
  void ignoredStatusesAreReportedWithTheirKind() {
    Outcome unpaid = Outcome.ofStatus(402, header -> null);
    assertEquals(Outcome.IGNORED, unpaid);
    assertTrue(unpaid.isNegative());
    List.of(unpaid, Outcome.ofStatus(408, header -> null), Outcome.ofException(Status.FAILED_PRECONDITION.asException()),
        Outcome.ofException(new WebApplicationException(404)), Outcome.IGNORED, Outcome.of(Result.IGNORED, "http_402")
    ).forEach(outcome -> pay.acquire().report(outcome));
    assertEquals(List.of("http_402", "http_408", "grpc_9", "http_404", "", ""),
        outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(5)).toList());
  }

  @Test
  void statusThatEitherNestedGuardSeesIsReported() {
    Service unpaid = pay.classify((result, error) -> Outcome.ofStatus(402, header -> null));
    pay.execute(() -> unpaid.execute(() -> 1));
    unpaid.execute(() -> pay.execute(() -> 1));
    assertEquals(List.of("http_402", "http_402"), outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(5)).toList());
  }

  @Test
  void badOutcomesMakeValidLines() {
    String text = "€\t\n".repeat(9000);
    pay.acquire().report(null);
    pay.acquire().report(Outcome.of(null, ""));
    pay.acquire().report(new Outcome(Result.FAILURE, null, false, null, null));
    pay.acquire().report(new Outcome(Result.FAILURE, text, false, Duration.ofSeconds(Long.MAX_VALUE), Arrays.asList(null, text)));
    List<Line> lines = outcomes(Outbox.Discard.NONE);
    assertEquals(List.of("ignored", "ignored", "failure", "failure"), lines.stream().map(line -> line.text(3)).toList());
    assertEquals(9, lines.get(3).fields().length);
    assertTrue(String.join("\t", lines.get(3).fields()).getBytes(StandardCharsets.UTF_8).length < 8192);
    assertEquals(0, inFlight());
  }

  @Test
  void probeCoversNoInnerCallAfterForceOpen() {
    Grant probe = new Grant(tally, new Terms("p1.1", 0, 0, false, true), 0, 0);
    for (String state : List.of("half_open", "forced_open")) {
      tally.decision = Decision.of(new Line("decision", "pay", "d1.2", "0", "", "0", "none", "0", "pay", state));
      assertEquals(state.equals("half_open"), probe.covers("pay", new Ended(Outcome.SUCCESS, 1)));
    }
  }

  @Test
  void bodyCountsOnlyWhileItsCallerWaits() {
    Permit idle = pay.acquire();
    idle.responded();
    idle.reading();
    idle.received();
    Permit stalled = pay.acquire();
    stalled.responded();
    stalled.reading();
    assertEquals(1, inFlight());
    VirtualClock.advance(Duration.ofMillis(120));
    stalled.report(Outcome.ABANDONED);
    idle.report(Outcome.ABANDONED);
    List<Line> lines = outcomes(Outbox.Discard.NONE);
    assertEquals(List.of("abandoned", "succeeded"), List.of(lines.get(0).text(3), lines.get(1).text(0)));
    assertEquals(0, lines.get(1).number(4) / 1000);
  }

  @Test
  void policyTimeoutCancelsTheCallAndRunsTheFallback() {
    terms = Terms.unguarded(1_000_000);
    CompletableFuture<Object> call = new CompletableFuture<>();
    assertInstanceOf(TimeoutException.class, pay.callAsync(() -> call, CompletableFuture::completedFuture).join());
    assertThrows(CancellationException.class, () -> call.get(DEADLINE.toSeconds(), TimeUnit.SECONDS));
    assertEquals(List.of("timeout"), outcomes(Outbox.Discard.NONE).stream().map(line -> line.text(3)).toList());
  }

  @Test
  void streamsAreInFlightWhileTheLastTenHaveRespondedPromptly() {
    for (int responded = 0; responded < 12; responded++) {
      Permit permit = pay.acquire();
      permit.expectStream();
      assertEquals(responded < 10 ? 0 : 1, inFlight());
      permit.established();
    }
    tally.streams().noteResponse("", TimeUnit.SECONDS.toNanos(6));
    pay.acquire().expectStream();
    assertEquals(0, inFlight());
  }
}
