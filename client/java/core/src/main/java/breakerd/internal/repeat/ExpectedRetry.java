package breakerd.internal.repeat;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * Finds the call that follows a pause, because a retry library does not say which call is a retry.
 *
 * <p>A blocking retry is the next call of the thread that sleeps. A scheduled one is among the first calls after the pause, on
 * any thread. It counts as a success only if all of them succeed, so that another request's success does not stand in for it.
 * One of them must be on the scheduler's threads, once those are known, because a busy scheduler is late.
 */
final class ExpectedRetry {
  private static final int CANDIDATES_MIN = 3;
  private static final int CANDIDATES_MAX = 64;

  /** Calls that begin this close together may do so in any order. */
  private static final long BURST_NANOS = TimeUnit.MILLISECONDS.toNanos(1);

  // How late a retry may begin, and end.
  private static final long SCHEDULED_NANOS = TimeUnit.MILLISECONDS.toNanos(50);
  private static final long BLOCKING_NANOS = TimeUnit.SECONDS.toNanos(1);
  private static final long ENDED_NANOS = TimeUnit.SECONDS.toNanos(30);

  private final long due;
  private final List<WatchedCall> candidates = new ArrayList<>();

  /** Null for a scheduled retry. */
  private Thread sleeper;

  ExpectedRetry(long due, Thread sleeper) {
    this.due = due;
    this.sleeper = sleeper;
  }

  boolean isDueOnThisThread(long now) {
    return sleeper == Thread.currentThread() && now - due >= 0;
  }

  /** Notes a call that begins on this thread, and is not known to be a retry. */
  void consider(WatchedCall call) {
    // A thread that makes another call, or is parked in its pool, has left the retry to a scheduler.
    if (sleeper != null && candidates.isEmpty()
        && (sleeper == Thread.currentThread() || LockSupport.getBlocker(sleeper) != null)) {
      sleeper = null;
    }
    if (call.began - due >= 0 && !hasAllCandidates(call.began)) {
      candidates.add(call);
    }
  }

  /** Records the outcome of a scheduled retry once it is known. Returns whether nothing more can be learned. */
  boolean settle(EarnedRetries earned, RetryThreads schedulers, long now) {
    if (sleeper != null) {
      return now - due > BLOCKING_NANOS;
    } else if (!hasAllCandidates(now) || candidates.stream().anyMatch(call -> call.outcome == null)) {
      return now - due > ENDED_NANOS;
    }
    candidates.removeIf(call -> call.isFirstAttempt);
    if (candidates.stream().anyMatch(call -> call.outcome.isFailure())) {
      earned.recordRetry(false);
    } else if (candidates.stream().allMatch(WatchedCall::hasSucceeded)
        && candidates.stream().anyMatch(call -> schedulers.mayInclude(call.thread))) {
      earned.recordRetry(true);
    }
    return true;
  }

  private boolean hasAllCandidates(long now) {
    return now - due > SCHEDULED_NANOS || candidates.size() >= CANDIDATES_MAX
        || candidates.size() >= CANDIDATES_MIN && now - candidates.get(0).began > BURST_NANOS;
  }
}
