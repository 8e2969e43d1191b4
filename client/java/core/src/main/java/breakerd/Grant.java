package breakerd;

import breakerd.Protocol.Terms;
import java.util.concurrent.atomic.AtomicIntegerFieldUpdater;

/** The right to report one call. */
final class Grant {
  private static final AtomicIntegerFieldUpdater<Grant> USES = AtomicIntegerFieldUpdater.newUpdater(Grant.class, "uses");

  final Terms terms;

  /** Zero if the call is not timed. */
  final long began;

  /** How long a drill delays the call. */
  final long waitNanos;

  final Ledger ledger;
  private volatile int uses;

  /** Receives the outcomes of one service. */
  interface Ledger {
    String name();

    void report(Terms terms, Outcome outcome, long tookNanos);

    boolean isCurrent(Terms terms);

    default boolean isRecovering() {
      return false;
    }

    /** Returns whether a caller has waited in vain for a stream or a body. Silence is then no sign of a healthy stream. */
    default boolean streamsHang() {
      return false;
    }

    default void noteHangingStream() {}
  }

  /** A finished call. */
  record Ended(Outcome outcome, long tookNanos) {
    static final Ended UNUSED = new Ended(Outcome.CANCELLED, 0);
  }

  Grant(Ledger ledger, Terms terms, long began, long waitNanos) {
    this.ledger = ledger;
    this.terms = terms;
    this.began = began;
    this.waitNanos = waitNanos;
  }

  /**
   * Returns whether it allows an inner call. After an earlier inner call, only the permit of a recovering service does,
   * because a second one might be rejected halfway through the outer call.
   */
  boolean covers(String service, Ended earlier) {
    if (earlier != null && (!terms.isPermit() || terms.mayRetry() || earlier.outcome().result() == Outcome.Result.ABANDONED)) {
      return false;
    }
    return ledger.name().equals(service) && !isUsed() && (terms.isPermit() || ledger.isCurrent(terms));
  }

  boolean isUsed() {
    return uses != 0;
  }

  /** Returns whether it is for a probe or for a call in a ramp. */
  boolean isRecovering() {
    return terms.isPermit() && (!terms.mayRetry() || ledger.isRecovering());
  }

  void settle(Ended call) {
    if (USES.compareAndSet(this, 0, 1)) {
      ledger.report(terms, call.outcome(), call.tookNanos());
    }
  }
}
