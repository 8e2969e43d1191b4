package breakerd.internal.call;

/** Measures how long a caller waits for the body of a response. The time between its reads is its own. */
public final class BodyClock {
  private static final long STALL_MIN_NANOS = 100_000_000;

  /** Zero between reads. */
  private long readBegan;

  private long waited;
  private long longestRead;

  public void beginRead() {
    readBegan = readBegan == 0 ? System.nanoTime() : readBegan;
  }

  public void endRead() {
    long took = currentRead();
    waited += took;
    longestRead = Math.max(longestRead, took);
    readBegan = 0;
  }

  /** Counts a wait that was measured elsewhere. */
  public void add(long nanos) {
    waited += nanos;
  }

  public long waitedNanos() {
    return waited + currentRead();
  }

  /** Returns whether the current read takes much longer than the earlier ones. */
  public boolean isStalled() {
    return currentRead() > Math.max(STALL_MIN_NANOS, 3 * longestRead);
  }

  private long currentRead() {
    return readBegan == 0 ? 0 : System.nanoTime() - readBegan;
  }
}
