package breakerd;

/** What this process has seen of one service's streams. It tells whether a silent stream is quiet or hangs. */
final class StreamHistory {
  /** Shorter than a probe's lease, so that quiet streams cannot hold the probes twice. */
  private static final long HANG_MEMORY_NANOS = 25_000_000_000L;

  private static final long PROMPT_NANOS = 5_000_000_000L;
  private static final int PROMPT_RESPONSES = 10;

  final StreamStrikes strikes = new StreamStrikes();

  private volatile long hangsUntil = System.nanoTime();
  private int promptResponses;

  /** Returns whether a caller has recently waited in vain for a stream or a body. */
  boolean hasHung() {
    return hangsUntil - System.nanoTime() > 0;
  }

  void noteHang() {
    hangsUntil = System.nanoTime() + HANG_MEMORY_NANOS;
  }

  void forgetHang() {
    hangsUntil = System.nanoTime();
  }

  /** Returns whether the latest known streams have all responded promptly, so that the next one should too. */
  synchronized boolean isPrompt() {
    return promptResponses == PROMPT_RESPONSES;
  }

  synchronized void noteResponse(long tookNanos) {
    promptResponses = tookNanos > PROMPT_NANOS ? 0 : Math.min(promptResponses + 1, PROMPT_RESPONSES);
  }
}
