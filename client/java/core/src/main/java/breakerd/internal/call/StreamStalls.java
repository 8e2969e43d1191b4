package breakerd.internal.call;

import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

/** What tells a stalled stream of one name from a quiet one. */
public final class StreamStalls {
  private static final long TROUBLE_NANOS = 600_000_000_000L;
  private static final int GOOD_PROBES_NEEDED = 3;

  public final StreamHabits habits;

  /** The streams that are in flight because of their own wait. */
  final AtomicInteger overdue = new AtomicInteger();

  /** The latest start of a stream that has got its first data. */
  final AtomicLong latestAnswered;

  /** The latest start of a stream that has finished, or has got data well after its first. */
  final AtomicLong latestFlowing;

  private volatile long troubledUntil;
  private int goodProbes;

  public StreamStalls(long now) {
    habits = new StreamHabits(now);
    latestAnswered = new AtomicLong(now);
    latestFlowing = new AtomicLong(now);
    troubledUntil = now;
  }

  public boolean isStalling() {
    return overdue.get() > 0;
  }

  public boolean isTroubled(long now) {
    return troubledUntil - now > 0;
  }

  /** Records a stall, or the failure of a guard around a stream. */
  public synchronized void noteTrouble(long now) {
    troubledUntil = now + TROUBLE_NANOS;
    goodProbes = 0;
  }

  /** Records the success of a stream that has kept its permit and got data. The agent would take many such permits for a hang. */
  synchronized void noteGoodProbe(long now) {
    if (isTroubled(now) && ++goodProbes == GOOD_PROBES_NEEDED) {
      troubledUntil = now;
    }
  }
}
