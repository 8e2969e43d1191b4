package breakerd;

/** One call's part in {@code max_concurrent}: a slot in the process's own count, or one that an outer guard lends. */
final class SlotUse {
  private final Tally tally;
  private final boolean countsAtRest;
  private HeldSlot loan;
  private boolean isResting;
  private boolean hasEnded;

  /** What this call has added to the tally's count. */
  private int counted;

  /** Counts a call, unless its loan, which may be null, covers it. */
  SlotUse(Tally tally, HeldSlot loan, boolean countsAtRest) {
    this.tally = tally;
    this.loan = loan;
    this.countsAtRest = countsAtRest;
    recount(0);
  }

  /** Keeps the slot beyond the end of this call. Returns null if it has ended. */
  synchronized HeldSlot hold(Protocol.Terms terms) {
    if (hasEnded) {
      return null;
    }
    boolean isCovered = HeldSlot.covers(loan, tally);
    if (!isCovered || !loan.inherit()) {
      loan = new HeldSlot(tally, terms, loan);
      recount(isCovered ? 0 : 1);
    }
    return loan;
  }

  synchronized void setResting(boolean rests) {
    isResting = rests && !countsAtRest;
    recount(0);
  }

  /** Forgets a loan that has gone to another call. */
  synchronized void dropLoan() {
    loan = null;
  }

  synchronized void end() {
    hasEnded = true;
    recount(0);
    if (loan != null) {
      loan.takeBack();
      loan = null;
    }
  }

  /** Changes the count in one step, so that no other call sees a slot twice or not at all. */
  private void recount(int newlyHeld) {
    int before = counted;
    counted = hasEnded || isResting || HeldSlot.covers(loan, tally) ? 0 : 1;
    tally.takenSlots.addAndGet(counted - before + newlyHeld);
  }
}
