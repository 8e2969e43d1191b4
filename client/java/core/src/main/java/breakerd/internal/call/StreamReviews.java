package breakerd.internal.call;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** Lets the undecided streams of one name see the time pass. They share one timer, which runs only while there are any. */
public final class StreamReviews {
  private static final long INTERVAL_MILLIS = 100;

  private final Set<Runnable> reviews = ConcurrentHashMap.newKeySet();
  private boolean isScheduled;

  /** Repeats a review until it is removed. */
  public synchronized void add(Runnable review) {
    reviews.add(review);
    if (!isScheduled) {
      schedule();
    }
  }

  public void remove(Runnable review) {
    reviews.remove(review);
  }

  private synchronized void schedule() {
    isScheduled = !reviews.isEmpty();
    if (isScheduled) {
      CompletableFuture.delayedExecutor(INTERVAL_MILLIS, TimeUnit.MILLISECONDS, Runnable::run).execute(this::runAll);
    }
  }

  private void runAll() {
    try {
      reviews.forEach(Runnable::run);
    } finally {
      schedule();
    }
  }
}
