package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Protocol.Decision;
import breakerd.internal.base.Line;
import breakerd.internal.call.Ended;
import breakerd.internal.link.Connection;
import breakerd.internal.link.Question;
import breakerd.internal.pool.PoolSize;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Assertions;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** When the client decides without the agent, and from which state. */
@Tag("system")
class TakeoverTest {
  private final Tallies tallies = new Tallies(new LocalBreaker(1, Duration.ofMillis(200)), PoolSize.UNKNOWN);

  private Tally lostIn(String state) {
    Tally pay = tallies.named("pay");
    pay.follow(Decision.of(new Line(("decision pay t 0  0 none 0 pay " + state).split(" "))));
    tallies.problem = "killed";
    pay.forget();
    return pay;
  }

  @Test
  void localBreakerTakesOverAnOutage() {
    Map.of("open", State.HALF_OPEN, "half_open", State.HALF_OPEN, "ramping", State.CLOSED, "forced_open", State.CLOSED)
        .forEach((last, expected) -> {
          Tally pay = lostIn(last);
          assertEquals(expected, pay.readState(), last);
          assertEquals(expected == State.HALF_OPEN, pay.allowUndecided(false, false, null).terms.isProbe(), last);
        });
  }

  @Test
  void idleLocalBreakerBecomesHalfOpen() throws InterruptedException {
    CountDownLatch halfOpen = new CountDownLatch(1);
    tallies.listeners.add(event -> {
      if (event instanceof BreakerEvent.StateChanged change && change.to() == State.HALF_OPEN) {
        halfOpen.countDown();
      }
    });
    lostIn("closed").allowUndecided(false, false, null).settle(new Ended(Outcome.TIMEOUT, 1));
    assertTrue(halfOpen.await(DEADLINE.toSeconds(), TimeUnit.SECONDS));
  }

  @ParameterizedTest
  @CsvSource({"0, 90", "10, 90", "200, 400", "800, 1000"})
  void abandonedCallIsTimeoutAfterTwiceTheLastLatency(long latencyMillis, long hangMillis) {
    LocalCircuit circuit = new LocalCircuit("pay", tallies.localBreaker);
    Protocol.Terms terms = circuit.admit(0, 0);
    long hang = hangMillis * 1_000_000;
    circuit.record(0, terms, Outcome.Result.SUCCESS, latencyMillis * 1_000_000);
    assertFalse(circuit.record(hang, terms, Outcome.Result.ABANDONED, hang - 1));
    assertTrue(circuit.record(hang, terms, Outcome.Result.ABANDONED, hang));
  }

  @Test
  void callWaitsLongerForStarvedConnection() {
    Question question = new Question(new Connection(null, tallies.outbox, null), 0, Assertions::fail, late -> {});
    IntStream.range(0, 399).forEach(turn -> question.endTurn());
    assertFalse(question.answer.isDone());
    question.endTurn();
    assertTrue(question.answer.isDone());
  }
}
