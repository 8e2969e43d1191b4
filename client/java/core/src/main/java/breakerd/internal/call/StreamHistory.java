package breakerd.internal.call;

import java.util.HashMap;
import java.util.Map;

/** What this process has seen of one service's streams. It tells whether a silent stream is quiet or hangs. */
public final class StreamHistory {
  /** Shorter than a probe's lease, so that quiet streams cannot hold the probes twice. */
  private static final long HANG_MEMORY_NANOS = 25_000_000_000L;

  private static final long PROMPT_NANOS = 5_000_000_000L;
  private static final int PROMPT_RESPONSES = 10;
  private static final int METHODS_MAX = 256;

  public final StreamStrikes strikes = new StreamStrikes();
  public final StreamStalls stalls = new StreamStalls(System.nanoTime());
  public final StreamReviews reviews = new StreamReviews();

  private volatile long hangsUntil = System.nanoTime();

  /** By gRPC method. Other streams have the empty name. */
  private final Map<String, Integer> promptResponses = new HashMap<>();

  /** Returns whether a caller has recently waited in vain for a stream or a body. */
  public boolean hasHung() {
    return hangsUntil - System.nanoTime() > 0;
  }

  public void noteHang() {
    hangsUntil = System.nanoTime() + HANG_MEMORY_NANOS;
  }

  public void forgetHang() {
    hangsUntil = System.nanoTime();
  }

  /** Returns whether the latest known streams have all responded promptly, so that the next one should too. */
  public synchronized boolean isPrompt(String method) {
    return promptResponses.getOrDefault(method, 0) == PROMPT_RESPONSES;
  }

  public synchronized void noteResponse(String method, long tookNanos) {
    if (tookNanos > PROMPT_NANOS) {
      promptResponses.remove(method);
    } else if (promptResponses.size() < METHODS_MAX || promptResponses.containsKey(method)) {
      promptResponses.merge(method, 1, (count, one) -> Math.min(count + one, PROMPT_RESPONSES));
    }
  }
}
