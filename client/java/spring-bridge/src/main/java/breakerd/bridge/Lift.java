package breakerd.bridge;

import breakerd.Outcome;
import java.util.concurrent.TimeUnit;

/**
 * Exempts this process from the agent's trip after the application has closed its breaker.
 *
 * <p>Closing also discards the recorded failures, but the agent keeps them. So after recent failures, the lift covers a trip
 * that follows shortly, too.
 */
final class Lift {
  private static final long RECENT_NANOS = TimeUnit.SECONDS.toNanos(60);
  private static final long GRACE_NANOS = TimeUnit.SECONDS.toNanos(10);

  /** The agent's default {@code failure_threshold}. */
  private static final int FAILURES_MAX = 10;

  private volatile boolean isActive;
  private volatile long lastFailure = System.nanoTime() - RECENT_NANOS;
  private long graceUntil;
  private int failures;

  boolean isActive() {
    return isActive;
  }

  synchronized void begin() {
    long now = System.nanoTime();
    graceUntil = now - lastFailure < RECENT_NANOS ? now + GRACE_NANOS : now;
    failures = 0;
    isActive = true;
  }

  void end() {
    isActive = false;
  }

  /** Ends the lift once the agent's breaker no longer holds calls back. */
  synchronized void followAgent(boolean holdsCallsBack) {
    if (holdsCallsBack) {
      graceUntil = System.nanoTime();
    } else if (System.nanoTime() - graceUntil >= 0) {
      end();
    }
  }

  void noteOutcome(Outcome outcome) {
    if (outcome.isFailure()) {
      lastFailure = System.nanoTime();
    }
    if (isActive) {
      synchronized (this) {
        failures = outcome.result() == Outcome.Result.SUCCESS ? 0 : failures + (outcome.isFailure() ? 1 : 0);
      }
    }
  }

  synchronized boolean hasFailedInARow() {
    return failures >= FAILURES_MAX;
  }
}
