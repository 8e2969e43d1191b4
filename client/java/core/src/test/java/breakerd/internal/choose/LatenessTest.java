package breakerd.internal.choose;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The threshold and the credit for late calls. */
class LatenessTest {
  private final Lateness lateness = new Lateness();

  private void answer(int calls, long nanos) {
    LongStream.range(0, calls).forEach(call -> lateness.recordSuccess(nanos));
  }

  private long spendAll() {
    return Stream.generate(lateness::spend).takeWhile(isAllowed -> isAllowed).count();
  }

  @Test
  void theThresholdFollowsTheLastHundredAnswers() {
    answer(9, 100_000_000);
    assertEquals(0, lateness.lateNanos());
    answer(1, 900_000_000);
    assertEquals(150_000_000, lateness.lateNanos());
    answer(100, 1);
    assertEquals(10_000_000, lateness.lateNanos());
  }

  @Test
  void winsAndSuccessesEarnCredit() {
    lateness.recordWin();
    assertEquals(5, spendAll());
    lateness.recordWin();
    answer(49, 1);
    assertEquals(3, spendAll());
    answer(1, 1);
    assertEquals(1, spendAll());
  }
}
