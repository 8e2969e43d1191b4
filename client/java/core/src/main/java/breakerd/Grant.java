package breakerd;

import breakerd.Protocol.Terms;
import breakerd.internal.call.ClientQueue;
import breakerd.internal.call.Ended;
import breakerd.internal.call.StreamHistory;
import java.util.concurrent.atomic.AtomicIntegerFieldUpdater;

/** The right to report one call. */
final class Grant {
  private static final AtomicIntegerFieldUpdater<Grant> STATE = AtomicIntegerFieldUpdater.newUpdater(Grant.class, "state");
  private static final int WAITING = 0;
  private static final int RESTING = 1;
  private static final int USED = 2;

  // The stages of an HTTP adapter's call, which the state holds beside RESTING.
  static final int NO_STAGE = 0;
  static final int QUEUED = 4;
  static final int SENT = 8;

  final Terms terms;

  /** Zero if the call is not timed. */
  final long began;

  /** How long a drill delays the call. */
  final long waitNanos;

  final Ledger ledger;

  /** Set before the caller gets the grant. Null with a fake agent. */
  Worker worker;

  /** Set before the caller gets the grant. Null for most calls to a service without {@code max_concurrent}. */
  SlotUse slot;

  /** Whether its failure is that of one instance among usable ones. */
  boolean isConfined;

  private volatile int state;

  /** Receives the outcomes of one service. */
  interface Ledger {
    String name();

    void report(Terms terms, Outcome outcome, long tookNanos);

    /** Returns whether no later decision has overruled the terms. */
    boolean isCurrent(Terms terms);

    default void addInFlight(int calls) {}

    default boolean isRecovering() {
      return false;
    }

    default boolean isHedged(long tookNanos) {
      return false;
    }

    default Terms termsWithoutPermit() {
      return Terms.unguarded(0);
    }

    default void earnRetry() {}

    StreamHistory streams();

    ClientQueue clientQueue();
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
    if (earlier != null && (!terms.isProbe() || earlier.outcome().result() == Outcome.Result.ABANDONED)) {
      return false;
    }
    // Local breakers have no hierarchy, so only the probe's own outcome closes its breaker.
    return (ledger.name().equals(service) || terms.isLocal() && terms.isProbe()) && !isUsed() && ledger.isCurrent(terms);
  }

  boolean holdsWorker() {
    return worker != null && (state & (RESTING | USED)) == WAITING;
  }

  boolean isUsed() {
    return state == USED;
  }

  /** Returns whether it is for a probe or for a call in a ramp. */
  boolean isRecovering() {
    return terms.isProbe() || terms.isPermit() && ledger.isRecovering();
  }

  /** Sets whether the call is open without waiting for the service. The agent would take it for a hang. */
  void setResting(boolean isResting) {
    if (!change(RESTING, isResting ? RESTING : WAITING)) {
      return;
    }
    if (!terms.isPermit()) {
      ledger.addInFlight(isResting ? -1 : 1);
    }
    if (slot != null) {
      slot.setResting(isResting);
    }
    if (worker != null) {
      worker.share.pool.setResting(this, isResting);
    }
  }

  /** Sets whether the call waits for a connection of its HTTP client, or for the service. It keeps its worker and its slot. */
  void setStage(int stage) {
    change(QUEUED | SENT, stage);
  }

  /** Replaces some bits of the state. Returns false if they are already set, or if the grant is used. */
  private boolean change(int mask, int bits) {
    for (int before = state; before != USED && (before & mask) != bits; before = state) {
      int after = before & ~mask | bits;
      if (STATE.compareAndSet(this, before, after)) {
        countStage(before, after);
        return true;
      }
    }
    return false;
  }

  /** Marks it as used, and returns its earlier state without the stage. */
  private int use() {
    int before = STATE.getAndSet(this, USED);
    countStage(before, USED);
    return before & (RESTING | USED);
  }

  /** A resting call counts in no stage. */
  private void countStage(int before, int after) {
    if (((before | after) & (QUEUED | SENT)) != NO_STAGE) {
      int queued = terms.isPermit() ? 0 : (after == QUEUED ? 1 : 0) - (before == QUEUED ? 1 : 0);
      ledger.clientQueue().add(queued, (after == SENT ? 1 : 0) - (before == SENT ? 1 : 0));
    }
  }

  /**
   * Frees the slot of a stream that is reported later, and returns the resting grant for that report. The agent frees the slot
   * of a permit only at a report, so the permit is returned unused, unless a recovery needs its outcome.
   */
  Grant defer(boolean keepsPermit) {
    setResting(true);
    if (slot != null) {
      slot.end();
    }
    if (keepsPermit || !terms.isPermit() || use() == USED) {
      return this;
    }
    ledger.report(terms, Outcome.CANCELLED, 0);
    ledger.earnRetry();
    Grant deferred = withoutPermit();
    deferred.worker = worker;
    return deferred;
  }

  /** Returns a resting grant for another report of this call. */
  Grant withoutPermit() {
    Grant other = new Grant(ledger, terms.isPermit() ? ledger.termsWithoutPermit() : terms, began, 0);
    other.state = RESTING;
    return other;
  }

  void settle(Ended call) {
    int before = use();
    if (before == RESTING && !terms.isPermit()) {
      ledger.addInFlight(1);
    }
    if (before != USED) {
      boolean isHedged = call.outcome().result() == Outcome.Result.ABANDONED && ledger.isHedged(call.tookNanos());
      Outcome outcome = isHedged ? Outcome.CANCELLED : call.outcome();
      ledger.report(terms, isConfined && terms.isLocal() ? Outcome.CANCELLED : outcome, call.tookNanos());
      leave(outcome.result(), call.tookNanos());
    }
  }

  private void leave(Outcome.Result result, long tookNanos) {
    if (slot != null) {
      slot.end();
    }
    if (worker != null) {
      worker.share.pool.leave(worker, result, tookNanos);
    }
  }
}
