package breakerd.internal.choose;

import java.util.Arrays;
import java.util.concurrent.TimeUnit;

/** When one service's repeatable calls are late, and the credit for repeating those, in fiftieths of a second attempt. */
public final class Lateness {
  private static final int ANSWERS_KEPT = 100;
  private static final int ANSWERS_PER_UPDATE = 10;
  private static final int PERCENTILE = 90;
  private static final double MARGIN = 1.5;
  private static final long LATE_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(10);
  private static final int CREDIT_MAX = 250;
  private static final int ATTEMPT_COST = 50;
  private static final int WIN_CREDIT = 150;
  private static final int SUCCESS_CREDIT = 1;

  private final long[] durations = new long[ANSWERS_KEPT];
  private long answers;
  private long lateNanos;
  private int credit = CREDIT_MAX;

  /** Returns zero while there are too few answers for any call to be late. */
  public synchronized long lateNanos() {
    return lateNanos;
  }

  public synchronized void recordSuccess(long tookNanos) {
    earn(SUCCESS_CREDIT);
    durations[(int) (answers++ % ANSWERS_KEPT)] = tookNanos;
    if (answers % ANSWERS_PER_UPDATE == 0) {
      long[] sorted = Arrays.copyOf(durations, (int) Math.min(answers, ANSWERS_KEPT));
      Arrays.sort(sorted);
      lateNanos = Math.max((long) (MARGIN * sorted[(sorted.length - 1) * PERCENTILE / 100]), LATE_MIN_NANOS);
    }
  }

  public synchronized void recordWin() {
    earn(WIN_CREDIT);
  }

  /** Takes the credit for one second attempt, if there is enough. */
  public synchronized boolean spend() {
    boolean isAllowed = credit >= ATTEMPT_COST;
    credit -= isAllowed ? ATTEMPT_COST : 0;
    return isAllowed;
  }

  public synchronized void refund() {
    earn(ATTEMPT_COST);
  }

  private void earn(int amount) {
    credit = Math.min(credit + amount, CREDIT_MAX);
  }
}
