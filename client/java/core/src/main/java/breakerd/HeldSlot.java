package breakerd;

/**
 * The slot of {@code max_concurrent} that an outer guard keeps, and lends to one inner call at a time. It is freed, here and at
 * the agent, once the guard and the last borrower have ended.
 */
final class HeldSlot {
  final Tally tally;

  /** The ticket under which the agent holds the slot. Empty if it does not. */
  final String ticket;

  /** The slot that the guard has itself borrowed, or null. It stays lent until this one is freed. */
  private final HeldSlot parent;

  private final boolean hasSentHold;
  private boolean isKept = true;
  private boolean isLent = true;

  /** The borrower, while it is only an unanswered attempt. */
  private Waiter attempt;

  /** Holds the slot of an unreported call, which is the first borrower. The caller adds it to the tally's count. */
  HeldSlot(Tally tally, Protocol.Terms terms, HeldSlot parent) {
    this.tally = tally;
    this.parent = parent;
    String inherited = parent == null ? "" : parent.ticket;
    hasSentHold = terms.isPermit() && !terms.ticket().equals(inherited) && tally.owner.outbox.hold(tally.name(), terms.ticket());
    ticket = hasSentHold ? terms.ticket() : inherited;
  }

  /** Returns whether a slot, which may be null, already counts its borrower for this name. */
  static boolean covers(HeldSlot slot, Tally tally) {
    return slot != null && slot.tally == tally;
  }

  /** Returns whether {@code max_concurrent} applies. The agent's limits can arrive after its first permit. */
  boolean isLimited() {
    Protocol.Limits limits = tally.limits;
    return limits == null ? !ticket.isEmpty() : limits.maxConcurrent() > 0;
  }

  /** Returns the nearest slot whose guard is still running, or null. */
  synchronized HeldSlot nearestKept() {
    return isKept ? this : parent == null ? null : parent.nearestKept();
  }

  /** Lends the slot, or returns false. An honoured call displaces an attempt, which may be refused anyway. */
  synchronized boolean lend(boolean isHonoured) {
    if (!isKept || isLent && !(isHonoured && attempt != null)) {
      return false;
    }
    isLent = true;
    attempt = null;
    return true;
  }

  /** Like {@link #lend}, but the loan needs {@link #confirm} before it is used or returned. */
  synchronized boolean lendToAttempt(Waiter waiter) {
    boolean isFree = lend(false);
    attempt = isFree ? waiter : attempt;
    return isFree;
  }

  /** Returns false if the attempt has been displaced. */
  synchronized boolean confirm(Waiter waiter) {
    boolean isBorrower = attempt == waiter;
    attempt = isBorrower ? null : attempt;
    return isBorrower;
  }

  /** Lets the borrower keep the slot if its guard has ended, so that successive guards form no chain. */
  synchronized boolean inherit() {
    boolean hasEnded = !isKept;
    isKept = true;
    return hasEnded;
  }

  synchronized void takeBack() {
    isLent = false;
    freeIfUnused();
  }

  /** Records the end of the guard. */
  synchronized void release() {
    isKept = false;
    freeIfUnused();
  }

  private void freeIfUnused() {
    if (isKept || isLent) {
      return;
    }
    if (hasSentHold) {
      tally.owner.outbox.release(tally.name(), ticket);
    }
    if (!covers(parent, tally)) {
      tally.takenSlots.decrementAndGet();
    }
    if (parent != null) {
      parent.takeBack();
    }
  }
}
