package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.internal.base.Wire;
import java.util.Locale;
import java.util.concurrent.TimeUnit;

/** The lines that report how calls have ended. */
public final class OutcomeLines {
  private OutcomeLines() {}

  public static String report(String service, String ticket, Outcome outcome, long tookNanos) {
    return withOutcome("report\t" + service + "\t" + ticket, outcome, tookNanos);
  }

  public static String chosen(String service, String instance, int calls, boolean wasOverdue, Outcome outcome, long tookNanos) {
    return withOutcome("chosen\t" + service + "\t" + instance + "\t" + calls + (wasOverdue ? "\t1" : "\t0"), outcome, tookNanos);
  }

  private static String withOutcome(String start, Outcome outcome, long tookNanos) {
    long waitMicros = TimeUnit.MICROSECONDS.convert(outcome.retryAfter());
    // A policy may count an ignored exception or status, but not a call that the application itself has ignored.
    boolean hasOwnKind = outcome.result() != Outcome.Result.IGNORED || !outcome.classes().isEmpty();
    String kind = hasOwnKind ? outcome.kind() : IgnoredStatuses.kindOf(outcome);
    return Wire.line(start, outcome.result().name().toLowerCase(Locale.ROOT),
        tookNanos > 0 ? tookNanos / 1000 : "", Wire.text(kind, 256), outcome.ownFault() ? "host" : "service",
        waitMicros > 0 ? waitMicros : "", Wire.text(String.join(",", outcome.classes()), 1024));
  }
}
