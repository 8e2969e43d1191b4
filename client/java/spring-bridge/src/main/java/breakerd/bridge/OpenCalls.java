package breakerd.bridge;

import breakerd.EventLoops;
import breakerd.Outcome;
import java.util.NavigableMap;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;

/**
 * Pairs outcomes with tickets for code that uses resilience4j's interface directly, which has no handle for a call.
 *
 * <p>A synchronous call ends on its own thread. Any other is found by its start, which is the present minus its duration. That
 * estimate is slightly late, so the search goes backwards: two calls that began together may swap tickets, but leave none behind.
 */
final class OpenCalls {
  /** A call that throws an {@code Error} is never reported. Its permit must not look like a hang forever. */
  private static final long AGE_MAX_NANOS = TimeUnit.MINUTES.toNanos(2);

  /** How soon a call follows the check of its permission. Chosen by feel. */
  private static final long CHECK_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

  static final int CALLS_MAX = 16_384;

  private final NavigableMap<Long, Ticket> byStart = new TreeMap<>();
  private final ThreadLocal<Started> onThread = new ThreadLocal<>();
  private long lastStart = Long.MIN_VALUE;
  private long lastOutcome = Long.MIN_VALUE;

  /** Where a call is expected to end. */
  enum Ending { SAME_THREAD, ANY_THREAD }

  private record Started(long at, Ending ending) {}

  synchronized void add(Ticket ticket, Ending ending, long now) {
    lastStart = Math.max(now, lastStart + 1);
    byStart.put(lastStart, ticket);
    if (!EventLoops.isCurrentThread()) {
      onThread.set(new Started(lastStart, ending));
    }
  }

  /** Records that a decorator times this thread's asynchronous call, and so will report it. */
  void noteTimed() {
    Started own = onThread.get();
    if (own != null && own.ending() == Ending.ANY_THREAD) {
      onThread.set(null);
    }
  }

  /** Removes the ticket of a mere check, as in {@code if (breaker.tryAcquirePermission()) breaker.executeSupplier(call)}. */
  Optional<Ticket> takeCheck() {
    Started own = onThread.get();
    if (own == null || own.ending() != Ending.ANY_THREAD || System.nanoTime() - own.at() > CHECK_NANOS) {
      return Optional.empty();
    }
    synchronized (this) {
      return Optional.ofNullable(byStart.remove(own.at()));
    }
  }

  /** Returns the permits of forgotten calls, and makes room for one more call. */
  synchronized void expire(long now) {
    while (byStart.size() >= CALLS_MAX || !byStart.isEmpty() && now - byStart.firstKey() > AGE_MAX_NANOS) {
      byStart.pollFirstEntry().getValue().report(Outcome.CANCELLED);
    }
  }

  /** Removes the call that has just ended. A duration of zero is unknown. */
  synchronized Optional<Ticket> take(long tookNanos, long now) {
    lastOutcome = now;
    return remove(tookNanos, now);
  }

  private Optional<Ticket> remove(long tookNanos, long now) {
    Started own = onThread.get();
    if (own != null && (own.ending() == Ending.SAME_THREAD || tookNanos <= 0) && byStart.containsKey(own.at())) {
      return Optional.of(byStart.remove(own.at()));
    }
    Long start = tookNanos <= 0 ? null : byStart.floorKey(now - tookNanos);
    if (byStart.isEmpty() || start == null && tookNanos > AGE_MAX_NANOS) {
      return Optional.empty();
    }
    return Optional.of(byStart.remove(start == null ? byStart.firstKey() : start));
  }

  /** Ends a cancelled call. Its wait may count as a timeout if it is the only open call, or if all of them hang. */
  synchronized void cancel(long now) {
    boolean isSilent = !byStart.isEmpty() && byStart.firstKey() > lastOutcome;
    Outcome outcome = byStart.size() == 1 || isSilent ? Outcome.ABANDONED : Outcome.CANCELLED;
    remove(0, now).ifPresent(ticket -> ticket.report(outcome));
  }
}
