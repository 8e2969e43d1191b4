package breakerd;

import breakerd.internal.base.Line;
import breakerd.internal.base.Wire;
import breakerd.internal.call.Gate;
import java.io.Serializable;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** The decisions and permits of the line protocol, as agent/docs/internals/lines.md specifies them. */
final class Protocol {
  private Protocol() {}

  /** Whether a service's calls are kept from the last workers. */
  enum Mode { OFF, SHADOW, ENFORCE }

  /** What the client enforces by itself. A {@code maxConcurrent} of zero is no limit. */
  record Limits(Mode mode, long maxConcurrent) {
    static Limits of(Line line) {
      String mode = line.text(2);
      return new Limits(mode.equals("enforce") ? Mode.ENFORCE : mode.equals("shadow") ? Mode.SHADOW : Mode.OFF, line.number(3));
    }
  }

  /** How many levels of a call's name have answered its request, and how long ago the deepest has done so. */
  record Progress(int levels, long agoMicros) {}

  /** How a call is made and reported. The terms come from a decision, from a permit, or from the local breaker. */
  record Terms(String ticket, long share, long timeoutNanos, boolean mayRetry, boolean isPermit, long localGeneration) {
    Terms(String ticket, long share, long timeoutNanos, boolean mayRetry, boolean isPermit) {
      this(ticket, share, timeoutNanos, mayRetry, isPermit, 0);
    }

    /** Reads the fields that {@code decision} and {@code granted} share. */
    static Terms of(Line line) {
      return new Terms(line.text(2), line.number(3), 1000 * line.number(4), line.number(5) == 1, line.text(0).equals("granted"));
    }

    boolean isLocal() {
      return localGeneration != 0;
    }

    /** Returns whether the call is one of the few that a recovering service gets. */
    boolean isProbe() {
      return !mayRetry && (isPermit || isLocal());
    }

    boolean isWaived() {
      return !mayRetry && !isPermit && !isLocal() && ticket.isEmpty();
    }

    /** Returns the terms of a call that its {@link Gate} has saved from a rejection. */
    static Terms waived(long timeoutNanos) {
      return new Terms("", 0, timeoutNanos, false, false);
    }

    static Terms unguarded(long timeoutNanos) {
      return new Terms("", 0, timeoutNanos, true, false);
    }
  }

  /**
   * Why calls are rejected. {@code retryAfter} is null if it is unknown. The serialized form of {@link RejectedException} names
   * this record, so it must keep its name and its package.
   */
  record Rejection(String service, String state, String code, String evidence, Duration retryAfter, String reason)
      implements Serializable {
    private static final Set<String> LIMITS =
        Set.of("max_concurrent", "rate_limited", "pool_full", "pool_wait", "calls_overdue", "drill");

    static Rejection of(Line line, int from) {
      Duration wait = line.text(from + 4).isEmpty() ? null : Duration.of(line.number(from + 4), ChronoUnit.MICROS);
      return new Rejection(
          line.text(from), line.text(from + 1), line.text(from + 2), line.text(from + 3), wait, line.text(from + 5));
    }

    boolean isWaivedBy(Gate gate) {
      return !state.equals("forced_open") && (gate == Gate.HONOURED || gate == Gate.LIFTED && !LIMITS.contains(code));
    }
  }

  /**
   * The copy of the agent's decision for one service. {@code permits} is none, tracking or required. {@code successes} counts
   * the untimed ones that the tally has not collected yet.
   */
  record Decision(
      Terms terms, Permits permits, boolean timesAll, Rejection rejection, State state, PolicyKind policyKind,
      boolean isFullyEnforced, long received, AtomicLong successes, AtomicBoolean isRetried) {
    static Decision of(Line line) {
      PolicyKind kind = line.number(15) == 1 ? PolicyKind.SHADOW : line.number(14) == 1 ? PolicyKind.ENTRY : PolicyKind.DEFAULTS;
      boolean isFullyEnforced = line.text(16).isEmpty() ? kind != PolicyKind.SHADOW : line.number(16) >= Wire.ALL_CALLS;
      Permits permits =
          line.text(6).equals("none") ? Permits.NONE : line.text(6).equals("required") ? Permits.REQUIRED : Permits.TRACKING;
      return new Decision(
          Terms.of(line), permits, line.number(7) == 1, Rejection.of(line, 8), State.named(line.text(9)), kind, isFullyEnforced,
          System.nanoTime(), new AtomicLong(), new AtomicBoolean());
    }

    boolean allowsAll() {
      return terms.share() >= Wire.ALL_CALLS && permits == Permits.NONE;
    }

    /** Returns whether this is the first call after the retry time. The next decision arrives slightly later. */
    boolean claimRetry() {
      Duration wait = rejection.retryAfter();
      return wait != null && System.nanoTime() - received >= wait.toNanos() && !isRetried.getAndSet(true);
    }

    RejectedException reject(String code, String reason) {
      Duration wait = rejection.retryAfter();
      wait = wait == null ? null : Duration.ofNanos(Math.max(wait.toNanos() - (System.nanoTime() - received), 0));
      return new RejectedException(
          new Rejection(rejection.service(), rejection.state(), code, rejection.evidence(), wait, reason), 0);
    }
  }

  /** Whether calls ask for a permit. Without an answer, they are rejected only if it is required. */
  enum Permits { NONE, TRACKING, REQUIRED }

  /**
   * Omits the optional fields at the end. {@code heldTicket} is empty unless the call borrows a slot, and
   * {@code progress} is null unless it continues its request.
   */
  static String acquire(String service, long sampled, long waitMicros, boolean isLifted, String heldTicket, Progress progress) {
    if (progress != null) {
      return Wire.line("acquire", service, 0, waitMicros, isLifted ? 1 : 0, heldTicket, progress.levels(), progress.agoMicros());
    } else if (!heldTicket.isEmpty()) {
      return Wire.line("acquire", service, sampled, waitMicros, isLifted ? 1 : 0, heldTicket);
    } else if (isLifted) {
      return Wire.line("acquire", service, sampled, waitMicros, 1);
    }
    return waitMicros > 0 ? Wire.line("acquire", service, sampled, waitMicros) : Wire.line("acquire", service, sampled);
  }
}
