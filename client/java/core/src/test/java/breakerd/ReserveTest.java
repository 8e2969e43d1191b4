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
  private final Reserve.Endpoint endpoint = new Reserve.Endpoint();

  private static Usage usage(int total, int own) {
    return new Usage(32, total, own, own, 0, 0);
  }

  private Admission admit(long now, int held) {
    return reserve.admit(endpoint, now * MILLISECOND, usage(held, held));
  }

  private void end(long now, int held, Ending ending, long took) {
    reserve.recordEnd(endpoint, now * MILLISECOND, usage(held, held), ending, took * MILLISECOND);
  }

  @Test
  void callsWaitAndAreRejectedUntilTheNextTrial() {
    end(0, 0, Ending.ANSWER, 10);
    assertEquals(List.of(ALLOW, WAIT, WAIT, REJECT), List.of(admit(0, 23), admit(0, 24), admit(749, 24), admit(750, 24)));
    assertEquals(List.of(REJECT, REJECT, ALLOW), List.of(admit(1499, 24), admit(1500, 28), admit(1500, 24)));
    reserve.recordSent(endpoint, 2000 * MILLISECOND);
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
  void nameLeavesOneWorkerToItsPromptSibling() {
    Reserve.Endpoint sibling = new Reserve.Endpoint();
    reserve.recordEnd(sibling, 0, usage(0, 0), Ending.ANSWER, MILLISECOND);
    assertEquals(List.of(ALLOW, WAIT, REJECT), List.of(admit(0, 22), admit(0, 23), admit(750, 23)));
    assertEquals(ALLOW, reserve.admit(sibling, 750 * MILLISECOND, new Usage(32, 23, 23, 0, 0, 0)));
    assertEquals(ALLOW, admit(60_000, 23));
  }

  @Test
  void onlyTheFirstReplyIsAwaitedAndAdopted() {
    assertEquals(List.of(false, true, false), List.of(reserve.awaitsAgent(0, usage(23, 23)),
        reserve.awaitsAgent(0, usage(24, 24)), reserve.awaitsAgent(250 * MILLISECOND, usage(24, 24))));
    reserve.adopt(new Reserve.Learned(50, 7, 9));
    reserve.adopt(new Reserve.Learned(60, 1, 1));
    assertEquals(new Reserve.Learned(50, 7, 9), reserve.learned());
  }

  @Test
  void batchJobFillsThePoolUntilItHangs() {
    assertEquals(ALLOW, admit(0, 31));
    end(10, 31, Ending.ANSWER, 10);
    assertEquals(ALLOW, admit(10, 31));
    end(5000, 31, Ending.ERROR, 4000);
    assertEquals(WAIT, admit(5000, 31));
    assertEquals(WAIT, reserve.admit(endpoint, 5000 * MILLISECOND, usage(31, 0)));
    assertEquals(ALLOW, reserve.admit(endpoint, 9000 * MILLISECOND, usage(31, 0)));
  }

  @Test
  void longCallsAreUsualIfTheyBeganBesideTheFirstAnswers() {
    IntStream.range(0, 20).forEach(call -> end(1000, 0, Ending.ANSWER, 2));
    IntStream.range(0, 20).forEach(call -> end(4900, 0, Ending.ANSWER, 4000));
    IntStream.range(0, 20).forEach(call -> end(4900, 0, Ending.ANSWER, 3800));
    // Calls wait four times the mean of the first forty.
    assertEquals(List.of(WAIT, WAIT, REJECT), List.of(admit(5000, 28), admit(13_000, 28), admit(13_010, 28)));
  }
}
