package breakerd.bridge;

import java.util.concurrent.TimeUnit;

/**
 * Decides whether the agent's half-open breaker reads open.
 *
 * <p>The agent stays half-open between its probes, whereas resilience4j reopens. So the breaker reads open while calls fail or
 * are rejected. A consumer that pauses on that makes no probe, so it reads half-open again after a wait without calls.
 */
final class Outage {
  /** Bounds how long a paused consumer misses a recovery. Each wait costs it one message. */
  private static final long WAIT_MAX_MILLIS = 5000;

  /** How long after a successful probe the rejections of concurrent calls do not reopen the breaker. */
  private static final long RECOVERY_NANOS = TimeUnit.SECONDS.toNanos(1);

  private final long waitNanos;
  private long openUntil = System.nanoTime();
  private long recoveringUntil = openUntil;

  Outage(long waitMillis) {
    waitNanos = TimeUnit.MILLISECONDS.toNanos(Math.min(waitMillis, WAIT_MAX_MILLIS));
  }

  boolean isOpen() {
    return openUntil - System.nanoTime() > 0;
  }

  void noteFailure() {
    recoveringUntil = System.nanoTime();
    openUntil = recoveringUntil + waitNanos;
  }

  void noteRejection() {
    if (System.nanoTime() - recoveringUntil >= 0) {
      noteFailure();
    }
  }

  void noteSuccess() {
    openUntil = System.nanoTime();
    recoveringUntil = openUntil + RECOVERY_NANOS;
  }
}
