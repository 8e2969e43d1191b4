package breakerd.internal.repeat;

/** Allows ten retries, plus one for every ten calls. It catches up on calls when it is asked, so they cost nothing. */
public final class RetryBudget {
  private static final long CALLS_PER_RETRY = 10;
  private static final long CREDIT_MAX = 10 * CALLS_PER_RETRY;

  private long credit = CREDIT_MAX;
  private long credited;

  /** Takes one retry, if there is one. {@code calls} counts all calls so far. */
  public synchronized boolean spend(long calls) {
    credit = Math.min(credit + Math.max(calls - credited, 0), CREDIT_MAX);
    credited = Math.max(calls, credited);
    if (credit < CALLS_PER_RETRY) {
      return false;
    }
    credit -= CALLS_PER_RETRY;
    // The retry itself earns nothing.
    credited++;
    return true;
  }

  /** Returns a retry that was not made. */
  public synchronized void refund() {
    credit = Math.min(credit + CALLS_PER_RETRY, CREDIT_MAX);
    credited--;
  }

  /** Lets a call earn nothing, because it is a retry that another budget has paid for. */
  public synchronized void exemptCall() {
    credited++;
  }
}
