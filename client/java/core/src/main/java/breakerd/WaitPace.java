package breakerd;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

/** When the head of a queue makes its next attempt. Its owner provides the lock and the time. */
final class WaitPace {
  private static final long PAUSE_MIN_NANOS = 1_000_000;
  private static final long PAUSE_MAX_NANOS = 100_000_000;
  private static final long RELEASE_NANOS = 500_000_000;
  private static final double RELEASE_CALLS = 10;

  private long progressed;
  private long firstUnguarded;
  private long unguarded;

  WaitPace(long now) {
    progressed = now;
  }

  long pauseAfter(Attempt.Allowed allowed, long now) {
    progressed = now;
    firstUnguarded = unguarded == 0 ? now : firstUnguarded;
    unguarded = allowed.isUnguarded() ? unguarded + 1 : 0;
    return Math.max((long) (RELEASE_NANOS * Math.log1p(unguarded / RELEASE_CALLS)) - (now - firstUnguarded), 0);
  }

  long pauseAfter(Attempt.Refused refused, long now) {
    unguarded = refused.isForCapacity() ? unguarded : 0;
    long pause = (long) (Math.min((now - progressed) / 4, PAUSE_MAX_NANOS) * ThreadLocalRandom.current().nextDouble(0.75, 1));
    Duration hint = refused.cause().retryAfter().orElse(Duration.ZERO);
    boolean isSooner = !hint.isZero() && hint.compareTo(Duration.ofNanos(pause)) < 0;
    return Math.max(isSooner ? hint.toNanos() : pause, PAUSE_MIN_NANOS);
  }
}
