package breakerd.bridge;

import breakerd.Outcome;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Lets a few calls pass resilience4j's open breaker, at about the pace of the agent's early probes. */
final class EarlyProbes {
  private static final long PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

  /** Traffic with longer gaps earns a probe only by its rejections. */
  private static final long STEADY_NANOS = TimeUnit.SECONDS.toNanos(1);

  private static final int REJECTIONS = 10;
  private static final int SUCCESSES = 3;
  private static final int SLOTS_MAX = 64;

  private final long slowNanos;
  private final Runnable onRecovery;
  private final Set<Probe> running = new HashSet<>();
  private long due;
  private long lastRefusal;
  private long refusals;
  private int slots;
  private int successes;
  private boolean hasBegun;

  /** One call. Only its first outcome counts. */
  final class Probe {
    private final long began = System.nanoTime();

    void end(Outcome outcome) {
      if (record(this, outcome)) {
        onRecovery.run();
      }
    }
  }

  EarlyProbes(CircuitBreakerConfig config, Runnable onRecovery) {
    slowNanos = TimeUnit.NANOSECONDS.convert(config.getSlowCallDurationThreshold());
    this.onRecovery = onRecovery;
  }

  /** Starts over after a failure. A slow one lengthens the pause. */
  synchronized void restart(long tookNanos) {
    due = System.nanoTime() + Math.max(PAUSE_NANOS, tookNanos);
    running.clear();
    refusals = 0;
    slots = 1;
    successes = 0;
    hasBegun = false;
  }

  /** Returns null unless the call may probe. */
  synchronized Probe claim() {
    long now = System.nanoTime();
    hasBegun |= now - due >= 0 && (refusals >= REJECTIONS || refusals > 0 && now - lastRefusal < STEADY_NANOS);
    if (!hasBegun || running.size() >= slots) {
      refusals++;
      lastRefusal = now;
      return null;
    }
    Probe probe = new Probe();
    running.add(probe);
    return probe;
  }

  private synchronized boolean record(Probe probe, Outcome outcome) {
    if (!running.remove(probe)) {
      return false;
    }
    long tookNanos = System.nanoTime() - probe.began;
    boolean isAnswer = outcome.result() == Outcome.Result.SUCCESS || outcome.result() == Outcome.Result.IGNORED;
    if (isAnswer && tookNanos <= slowNanos) {
      return ++successes >= SUCCESSES;
    } else if (!isAnswer && !outcome.isFailure() && tookNanos < PAUSE_NANOS && lastRefusal - probe.began >= 0) {
      // The probe may have needed the rejected calls, as a fan-out does.
      slots = Math.min(slots + 2, SLOTS_MAX);
    } else {
      restart(tookNanos);
    }
    return false;
  }
}
