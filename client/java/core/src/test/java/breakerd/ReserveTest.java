package breakerd;

import static breakerd.Reserve.Admission.ALLOW;
import static breakerd.Reserve.Admission.REJECT;
import static breakerd.Reserve.Admission.WAIT;
import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.Reserve.Admission;
import breakerd.Reserve.Ending;
import breakerd.Reserve.Usage;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** One service in a pool of 32. Times are in milliseconds. */
class ReserveTest {
  private static final long MILLISECOND = 1_000_000;

  private final Reserve reserve = new Reserve();

  private Admission admit(long now, int held) {
    return reserve.admit(now * MILLISECOND, new Usage(32, held, held));
  }

  private void end(long now, int held, Ending ending, long took) {
    reserve.recordEnd(now * MILLISECOND, new Usage(32, held, held), ending, took * MILLISECOND);
  }

  @Test
  void callsWaitAndAreRejectedUntilTheNextTrial() {
    end(0, 0, Ending.ANSWER, 10);
    assertEquals(List.of(ALLOW, WAIT, WAIT, REJECT), List.of(admit(0, 23), admit(0, 24), admit(749, 24), admit(750, 24)));
    assertEquals(List.of(REJECT, REJECT, ALLOW), List.of(admit(1499, 24), admit(1500, 28), admit(1500, 24)));
    reserve.recordSent(2000 * MILLISECOND);
    assertEquals(List.of(REJECT, ALLOW), List.of(admit(3999, 25), admit(4000, 25)));
  }

  @Test
  void answerInTimeExtendsTheShare() {
    IntStream.range(0, 20).forEach(call -> end(0, 0, Ending.ANSWER, 10));
    assertEquals(WAIT, admit(0, 24));
    end(10, 23, Ending.ANSWER, 10);
    assertEquals(List.of(ALLOW, WAIT), List.of(admit(10, 27), admit(10, 28)));
  }

  @Test
  void batchJobFillsThePoolUntilItHangs() {
    assertEquals(ALLOW, admit(0, 31));
    end(10, 31, Ending.ANSWER, 10);
    assertEquals(ALLOW, admit(10, 31));
    end(5000, 31, Ending.ERROR, 4000);
    assertEquals(WAIT, admit(5000, 31));
    assertEquals(WAIT, reserve.admit(5000 * MILLISECOND, new Usage(32, 31, 0)));
    assertEquals(ALLOW, reserve.admit(9000 * MILLISECOND, new Usage(32, 31, 0)));
  }
}
