package breakerd.internal.call;

/** Counts a service's streams that break early. Those that were open together count once, because one deploy ends them all. */
public final class StreamStrikes {
  private static final int STRIKES_TO_DEFER = 2;

  /** An SDK may close each stream after its last event, so that none ends cleanly. */
  private static final int CLOSES_TO_CLEAR = 2;

  private int strikes;
  private int closes;
  private long lastStrike = System.nanoTime();

  public synchronized boolean hasAny() {
    return strikes > 0;
  }

  public synchronized boolean defersOutcomes() {
    return strikes == STRIKES_TO_DEFER;
  }

  public synchronized void noteBreak(long began) {
    closes = 0;
    if (began - lastStrike >= 0) {
      strikes = Math.min(strikes + 1, STRIKES_TO_DEFER);
      lastStrike = System.nanoTime();
    }
  }

  public synchronized void noteHealthy(long began) {
    if (began - lastStrike >= 0) {
      strikes = 0;
    }
  }

  public synchronized void noteClose() {
    if (strikes > 0 && ++closes == CLOSES_TO_CLEAR) {
      strikes = 0;
    }
  }
}
