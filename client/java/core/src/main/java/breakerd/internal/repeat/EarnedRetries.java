package breakerd.internal.repeat;

/** Allows retries beyond the {@link RetryBudget} while they succeed. Its owner provides the lock. */
public final class EarnedRetries {
  private static final int RETRY_COST = 50;
  private static final int BALANCE_MAX = 10 * RETRY_COST;
  private static final int SUCCESS_SCORE = 4;
  private static final int SCORE_MAX = 20;
  private static final int RUN_MAX = 10;

  /** In fiftieths of a retry. */
  public int balance = 3 * RETRY_COST;

  /** Positive while retries help. */
  public int score;

  /** The failures in a row. A service that has never answered counts as down. */
  public int run = RUN_MAX;

  public void recordSuccess() {
    run = 0;
    balance = Math.min(balance + (score > 0 ? RETRY_COST : 1), BALANCE_MAX);
  }

  public void recordFailure() {
    run = Math.min(run + 1, RUN_MAX);
  }

  /** Records how the retry of a quick failure has ended. */
  public void recordRetry(boolean hasSucceeded) {
    score = hasSucceeded ? Math.min(score + SUCCESS_SCORE, SCORE_MAX) : Math.max(score - 1, 0);
  }

  /** Takes one retry, if there is one. While the agent allows retries, the budget provides the trials. */
  public boolean spend(boolean mayRetry) {
    boolean isAllowed = balance >= RETRY_COST && run < RUN_MAX && (score > 0 || !mayRetry);
    balance -= isAllowed ? RETRY_COST : 0;
    return isAllowed;
  }

  /** Returns a retry that was not made. */
  void refund() {
    balance = Math.min(balance + RETRY_COST, BALANCE_MAX);
  }
}
