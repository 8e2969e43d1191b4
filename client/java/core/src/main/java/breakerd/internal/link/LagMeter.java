package breakerd.internal.link;

import java.util.concurrent.TimeUnit;
import java.util.function.LongConsumer;

/**
 * Measures how late the connection's thread runs, so that the agent does not blame a service for this process's own delays.
 * The thread wakes more often only after it was late.
 */
final class LagMeter {
  /** A shorter delay is ordinary scheduling. */
  private static final long DELAY_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(20);

  private static final long PROBE_NANOS = TimeUnit.MILLISECONDS.toNanos(10);

  /** The measuring ends after this long without a delay. */
  private static final long CALM_NANOS = TimeUnit.SECONDS.toNanos(1);

  private final LongConsumer report;
  private long wokeAt;
  private long calmAt;

  /** The consumer gets each delay in nanoseconds. */
  LagMeter(long now, LongConsumer report) {
    this.report = report;
    wokeAt = now;
    calmAt = now;
  }

  /** Returns for how long the thread may wait. */
  long limit(long waitNanos) {
    return Math.max(0, calmAt - wokeAt > 0 ? Math.min(waitNanos, PROBE_NANOS) : waitNanos);
  }

  /** Notes that a turn of the thread has ended, in which it has waited for at most that long. */
  void noteTurn(long now, long waitNanos) {
    long delay = now - wokeAt - waitNanos;
    wokeAt = now;
    if (delay >= DELAY_MIN_NANOS) {
      calmAt = now + CALM_NANOS;
      report.accept(delay);
    }
  }
}
