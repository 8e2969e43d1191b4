package breakerd.internal.repeat;

import java.util.HashSet;
import java.util.Set;

/** The ids of the threads on which one name's retries have begun. Its owner provides the lock. */
final class RetryThreads {
  private static final int THREADS_MAX = 256;

  private final Set<Long> known = new HashSet<>();

  /** A scheduler that starts a thread for each task cannot be recognized. */
  private boolean areReused;

  void add(long thread) {
    if (known.size() >= THREADS_MAX) {
      known.clear();
    }
    areReused = !known.add(thread);
  }

  boolean mayInclude(long thread) {
    return !areReused || known.contains(thread);
  }
}
