package breakerd;

import breakerd.internal.outcome.IgnoredStatuses;
import java.io.IOException;
import java.io.Serializable;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Locale;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** The line protocol, as agent/docs/lines.md specifies it. */
final class Protocol {
  static final String HELLO = "BRKD\2\200\2\200";

  /** Shares are in parts per million. */
  static final long ALL_CALLS = 1_000_000;

  /** An agent of an earlier revision would end the connection for the verb {@code pool}. */
  static final long POOL_REVISION = 2;

  /** An agent of an earlier revision knows neither the verb {@code claim} nor a decision's kind of policy. */
  static final long CLAIM_REVISION = 3;

  /** An agent of an earlier revision does not know the verb {@code waiting}, and counts each refused attempt. */
  static final long WAIT_REVISION = 4;

  /** An agent of an earlier revision does not know the verb {@code own}, and takes a lifted call for an ordinary one. */
  static final long OWN_REVISION = 4;

  /** An agent of an earlier revision does not know the verbs {@code hold} and {@code release}. */
  static final long HOLD_REVISION = 5;

  /** An agent of an earlier revision has no weights. */
  static final long CHOICE_REVISION = 5;

  /** An agent of an earlier revision takes a call that continues its request for an ordinary one. */
  static final long SCOPE_REVISION = 5;

  /** The first revision with the verb {@code serves}. */
  static final long SERVES_REVISION = 5;

  /** The first revision with the verb {@code repeated}. */
  static final long REPEAT_REVISION = 6;

  private static final long POOL_WAIT_MICROS = 50_000;

  private Protocol() {}

  /** Whether a service's calls are kept from the last workers. */
  enum Mode { OFF, SHADOW, ENFORCE }

  /** What the client enforces by itself. A {@code maxConcurrent} of zero is no limit. */
  record Limits(Mode mode, long maxConcurrent) {}

  /** How many levels of a call's name have answered its request, and how long ago the deepest has done so. */
  record Progress(int levels, long agoMicros) {}

  /** How a call is made and reported. The terms come from a decision, from a permit, or from the local breaker. */
  record Terms(String ticket, long share, long timeoutNanos, boolean mayRetry, boolean isPermit, long localGeneration) {
    Terms(String ticket, long share, long timeoutNanos, boolean mayRetry, boolean isPermit) {
      this(ticket, share, timeoutNanos, mayRetry, isPermit, 0);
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

  /** Why calls are rejected. {@code retryAfter} is null if it is unknown. */
  record Rejection(String service, String state, String code, String evidence, Duration retryAfter, String reason)
      implements Serializable {}

  /**
   * The copy of the agent's decision for one service. {@code permits} is none, tracking or required. {@code successes} counts
   * the untimed ones that the tally has not collected yet.
   */
  record Decision(
      Terms terms, Permits permits, boolean timesAll, Rejection rejection, State state, PolicyKind policyKind,
      boolean isFullyEnforced, long received, AtomicLong successes, AtomicBoolean isRetried) {
    boolean allowsAll() {
      return terms.share() >= ALL_CALLS && permits == Permits.NONE;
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

  /** A line from the agent. */
  record Line(String... fields) {
    static final Line NONE = new Line();

    String text(int index) {
      return index < fields.length ? fields[index] : "";
    }

    long number(int index) {
      return text(index).isEmpty() ? 0 : Long.parseLong(text(index));
    }

    double share(int index) {
      return (double) number(index) / ALL_CALLS;
    }

    /** Reads the fields that {@code decision} and {@code granted} share. */
    Terms terms() {
      return new Terms(text(2), number(3), 1000 * number(4), number(5) == 1, text(0).equals("granted"));
    }

    Rejection rejection(int from) {
      Duration wait = text(from + 4).isEmpty() ? null : Duration.of(number(from + 4), ChronoUnit.MICROS);
      return new Rejection(text(from), text(from + 1), text(from + 2), text(from + 3), wait, text(from + 5));
    }

    Decision decision() {
      PolicyKind kind = number(15) == 1 ? PolicyKind.SHADOW : number(14) == 1 ? PolicyKind.ENTRY : PolicyKind.DEFAULTS;
      boolean isFullyEnforced = text(16).isEmpty() ? kind != PolicyKind.SHADOW : number(16) >= ALL_CALLS;
      Permits permits = text(6).equals("none") ? Permits.NONE : text(6).equals("required") ? Permits.REQUIRED : Permits.TRACKING;
      return new Decision(
          terms(), permits, number(7) == 1, rejection(8), State.named(text(9)), kind, isFullyEnforced, System.nanoTime(),
          new AtomicLong(), new AtomicBoolean());
    }

    Limits limits() {
      return new Limits(text(2).equals("enforce") ? Mode.ENFORCE : text(2).equals("shadow") ? Mode.SHADOW : Mode.OFF, number(3));
    }

    Reserve.Learned learned() {
      return new Reserve.Learned(number(4), number(5), number(6));
    }

    /** Returns whether the agent holds the call, which has to ask again. */
    boolean isPoolWait() {
      return text(0).equals("rejected") && text(4).equals("pool_wait");
    }

    long poolWaitNanos() {
      return TimeUnit.MICROSECONDS.toNanos(text(6).isEmpty() ? POOL_WAIT_MICROS : number(6));
    }

    FallbackStore.Rule fallback() {
      return new FallbackStore.Rule(text(2), TimeUnit.MICROSECONDS.toNanos(number(3)), number(4), number(5), text(6));
    }
  }

  /** Returns the first bytes of a connection in a namespace, which may be empty. */
  static byte[] helloIn(String namespace) throws IOException {
    if (!namespace.matches("[\\w.-]{0,63}")) {
      throw new IOException("invalid namespace \"" + namespace + "\": expected 1 to 63 of A-Z a-z 0-9 . _ -");
    }
    String preface = namespace.isEmpty() ? "" : "BRKD\3\200\3\200" + (char) namespace.length() + namespace;
    return (preface + HELLO).getBytes(StandardCharsets.ISO_8859_1);
  }

  /** Returns why a greeting is no welcome, or null. */
  static String refusalIn(byte[] greeting) {
    return switch (new String(greeting, 0, 4, StandardCharsets.ISO_8859_1).equals("BRKD") ? greeting[6] : -1) {
      case 0 -> null;
      case 1 -> "the agent is too old for this library, or for namespaces; upgrade it";
      case 2 -> "the agent has reached its limit of connections; use one client per process";
      default -> "the socket does not belong to a breakerd agent";
    };
  }

  /**
   * Omits the optional fields at the end. {@code heldTicket} is empty unless the call borrows a slot, and
   * {@code progress} is null unless it continues its request.
   */
  static String acquire(String service, long sampled, long waitMicros, boolean isLifted, String heldTicket, Progress progress) {
    if (progress != null) {
      return line("acquire", service, 0, waitMicros, isLifted ? 1 : 0, heldTicket, progress.levels(), progress.agoMicros());
    } else if (!heldTicket.isEmpty()) {
      return line("acquire", service, sampled, waitMicros, isLifted ? 1 : 0, heldTicket);
    } else if (isLifted) {
      return line("acquire", service, sampled, waitMicros, 1);
    }
    return waitMicros > 0 ? line("acquire", service, sampled, waitMicros) : line("acquire", service, sampled);
  }

  static String report(String service, String ticket, Outcome outcome, long tookNanos) {
    return withOutcome("report\t" + service + "\t" + ticket, outcome, tookNanos);
  }

  static String chosen(String service, String instance, int calls, boolean wasOverdue, Outcome outcome, long tookNanos) {
    return withOutcome("chosen\t" + service + "\t" + instance + "\t" + calls + (wasOverdue ? "\t1" : "\t0"), outcome, tookNanos);
  }

  private static String withOutcome(String start, Outcome outcome, long tookNanos) {
    long waitMicros = TimeUnit.MICROSECONDS.convert(outcome.retryAfter());
    // A policy may count an ignored exception or status, but not a call that the application itself has ignored.
    boolean hasOwnKind = outcome.result() != Outcome.Result.IGNORED || !outcome.classes().isEmpty();
    String kind = hasOwnKind ? outcome.kind() : IgnoredStatuses.kindOf(outcome);
    return line(start, outcome.result().name().toLowerCase(Locale.ROOT),
        tookNanos > 0 ? tookNanos / 1000 : "", text(kind, 256), outcome.ownFault() ? "host" : "service",
        waitMicros > 0 ? waitMicros : "", text(String.join(",", outcome.classes()), 1024));
  }

  static String line(String verb, Object... fields) {
    StringBuilder line = new StringBuilder(verb);
    for (Object field : fields) {
      line.append('\t').append(field);
    }
    return line.append('\n').toString();
  }

  /** Makes a text fit into a line. A name that it changes is invalid, and stays so. */
  static String text(String text, int lengthMax) {
    char[] letters = text.substring(0, Math.min(text.length(), lengthMax)).toCharArray();
    for (int index = 0; index < letters.length; index++) {
      letters[index] = Character.isISOControl(letters[index]) ? ' ' : letters[index];
    }
    return new String(letters);
  }
}
