package breakerd.bridge;

import java.util.concurrent.TimeUnit;

/**
 * Lets a request with parallel calls leave half-open. On an event loop they cannot wait for the agent's permits, and
 * resilience4j may have fewer trial calls left than the request needs.
 *
 * <p>If the rejection of one call cancels the probe that its thread has just started, more calls may accompany the next probe.
 */
final class FanOut {
  /** How soon the calls of one request follow each other. Chosen by feel. */
  private static final long BURST_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

  private static final int COMPANIONS_MAX = 64;

  private volatile int companions;
  private int room;
  private Thread thread;
  private long lastStart;
  private boolean isCutShort;

  /** Returns whether a call may accompany the last allowed one. */
  synchronized boolean join() {
    if (room == 0 || !isInBurst()) {
      return false;
    }
    room--;
    lastStart = System.nanoTime();
    return true;
  }

  synchronized void noteDecision(boolean isAllowed) {
    if (isAllowed) {
      thread = Thread.currentThread();
      lastStart = System.nanoTime();
      room = companions;
      isCutShort = false;
    } else {
      isCutShort |= isInBurst();
    }
  }

  synchronized void noteCancellation() {
    if (isCutShort && isInBurst()) {
      isCutShort = false;
      companions = Math.min(3 * (companions + 1), COMPANIONS_MAX);
    }
  }

  void reset() {
    companions = 0;
  }

  private boolean isInBurst() {
    return thread == Thread.currentThread() && System.nanoTime() - lastStart < BURST_NANOS;
  }
}
