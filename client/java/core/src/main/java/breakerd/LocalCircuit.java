package breakerd;

import breakerd.Outcome.Result;
import breakerd.Protocol.Rejection;
import breakerd.Protocol.Terms;
import java.time.Duration;

/** The state machine of one service's {@link LocalBreaker}. Its owner provides the lock and the time. */
final class LocalCircuit {
  /** An abandoned call is a timeout after twice the last latency, within these bounds. */
  private static final long HANG_MIN_NANOS = 90_000_000;

  private static final long HANG_MAX_NANOS = 1_000_000_000;

  /** The widest fan-out that recovers. */
  private static final int PROBES_MAX = 1024;

  private final String service;
  private final LocalBreaker settings;
  private State state = State.CLOSED;
  private int failures;
  private long nextProbe;
  private int probes;
  private int slots = 1;

  /** Whether a call was rejected since the latest probe began. */
  private boolean hasRejected;

  /** Whether the agent has found the outage, and no probe has succeeded since. */
  private boolean isInherited;

  // Each transition and each elapsed wait begins a generation. An overdue probe stays valid, so that a slow service recovers.
  private long generation = 1;
  private long oldestValid = 1;

  // The last answer.
  private long latency;
  private long answered;

  LocalCircuit(String service, LocalBreaker settings) {
    this.service = service;
    this.settings = settings;
  }

  State state(long now) {
    return state == State.OPEN && nextProbe - now <= 0 ? State.HALF_OPEN : state;
  }

  /** Allows a call, or throws {@link RejectedException}. */
  Terms admit(long now, long timeoutNanos) {
    if (state != State.CLOSED) {
      if (nextProbe - now <= 0) {
        state = State.HALF_OPEN;
        probes = 0;
        generation++;
      }
      hasRejected = state == State.OPEN || probes >= slots;
      if (hasRejected) {
        String reason = isInherited ? "the local breaker has taken over an open breaker, and no agent answers"
            : "the local breaker is open after " + settings.failures() + " failures in a row, and no agent answers";
        Duration wait = Duration.ofNanos(nextProbe - now);
        throw new RejectedException(new Rejection(service, "open", "local_breaker", "own", wait, reason), 0);
      }
      probes++;
      nextProbe = now + settings.waitTime().toNanos();
    }
    return new Terms("", 0, timeoutNanos, state == State.CLOSED, false, generation);
  }

  boolean isCurrent(Terms terms) {
    return terms.localGeneration() >= oldestValid;
  }

  /** Returns whether the outcome has opened the breaker. */
  boolean record(long now, Terms terms, Result result, long tookNanos) {
    if (!isCurrent(terms)) {
      return false;
    }
    boolean isProbe = state == State.HALF_OPEN;
    boolean hasFailed = switch (result) {
      case FAILURE, TIMEOUT -> true;
      case SUCCESS -> terms.timeoutNanos() > 0 && tookNanos > terms.timeoutNanos();
      case ABANDONED -> isHang(now, tookNanos);
      case THROTTLED -> isProbe;
      case IGNORED, CANCELLED -> false;
    };
    if (hasFailed) {
      if (isProbe || ++failures >= settings.failures()) {
        enter(State.OPEN);
        nextProbe = now + settings.waitTime().toNanos();
      }
    } else if (result == Result.SUCCESS || result == Result.IGNORED) {
      latency = tookNanos;
      answered = now;
      resetFailures();
      if (isProbe) {
        isInherited = false;
        enter(State.CLOSED);
      }
    } else if (isProbe && terms.localGeneration() == generation) {
      probes--;
      // The probe may have needed the rejected calls, as a fan-out does.
      slots = hasRejected ? Math.min(2 * slots, PROBES_MAX) : slots;
      hasRejected = false;
    }
    return state == State.OPEN;
  }

  void resetFailures() {
    failures = 0;
  }

  /** Prepares to take over from an agent with this state. */
  void follow(State agents) {
    isInherited = agents == State.OPEN || agents == State.HALF_OPEN;
    restart();
  }

  /** Discards the local outcomes. */
  void restart() {
    enter(isInherited ? State.HALF_OPEN : State.CLOSED);
  }

  private boolean isHang(long now, long tookNanos) {
    boolean hasAnsweredMeanwhile = latency != 0 && now - answered < tookNanos;
    return !hasAnsweredMeanwhile && tookNanos >= Math.clamp(2 * latency, HANG_MIN_NANOS, HANG_MAX_NANOS);
  }

  private void enter(State next) {
    state = next;
    probes = 0;
    slots = 1;
    failures = 0;
    oldestValid = ++generation;
  }
}
