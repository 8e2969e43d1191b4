package breakerd.internal.repeat;

import breakerd.EventLoops;
import breakerd.Outcome;
import breakerd.Retries;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** Follows the calls to a name that has {@link Retries}, and feeds its {@link EarnedRetries}. Times are in nanoseconds. */
public final class RetryWatch {
  private static final long QUICK_NANOS = TimeUnit.MILLISECONDS.toNanos(250);
  private static final int QUICK_FACTOR = 3;
  private static final int LATENCY_SAMPLES = 32;
  private static final Set<String> UNAVAILABLE = Set.of("http_503", "grpc_14");
  private static final int FAILURES_MAX = 64;

  /** Further retries are not followed. */
  private static final int EXPECTED_MAX = 64;

  public final EarnedRetries earned = new EarnedRetries();

  /** The latest first. */
  private final Deque<WatchedCall> failures = new ArrayDeque<>();

  private final List<ExpectedRetry> expected = new ArrayList<>();
  private final RetryThreads schedulers = new RetryThreads();
  private long usualNanos;
  private int samples;

  /** Notes a call that begins on this thread. {@code outer} is the call of a related guard around it, or null. */
  public synchronized WatchedCall begin(boolean isAsynchronous, WatchedCall outer, long now) {
    WatchedCall call = follow(isAsynchronous, outer, now);
    boolean isSameAsOuter = call.outer != null && outer.inner == null;
    if (!expected.isEmpty() && !isSameAsOuter) {
      expected.removeIf(retry -> retry.settle(earned, schedulers, now));
      call.isRetry = expected.removeIf(retry -> retry.isDueOnThisThread(now));
      if (!call.isRetry) {
        expected.forEach(retry -> retry.consider(call));
      }
    }
    return call;
  }

  /** Like {@link #begin}, for a call that cannot be the one that a retry library has announced. */
  public synchronized WatchedCall follow(boolean isAsynchronous, WatchedCall outer, long now) {
    WatchedCall call = new WatchedCall(this, now, thisThread(), isAsynchronous);
    call.outer = outer != null && outer.watch == this ? outer : null;
    return call;
  }

  /** Marks a call as the retry of a quick failure. Null is a call that is not followed. */
  public synchronized void markRetry(WatchedCall call) {
    if (call != null) {
      call.isRetry = true;
    }
  }

  public synchronized boolean isQuickFailure(WatchedCall call) {
    return call != null && call.isQuickFailure;
  }

  public synchronized void end(WatchedCall call, Outcome outcome, long tookNanos) {
    call.outcome = outcome;
    if (call.outer != null) {
      call.outer.inner = outcome;
      call.outer = null;
    }
    if (call.isRetry && (call.hasSucceeded() || outcome.isFailure())) {
      earned.recordRetry(call.hasSucceeded());
    }
    if (outcome.isFailure()) {
      recordFailure(call, tookNanos);
    } else if (call.hasSucceeded() && call.inner == null) {
      earned.recordSuccess();
      samples = Math.min(samples + 1, LATENCY_SAMPLES);
      usualNanos += (tookNanos - usualNanos) / samples;
    }
  }

  private void recordFailure(WatchedCall call, long tookNanos) {
    if (call.inner == null || !call.inner.isFailure()) {
      earned.recordFailure();
    }
    call.isQuickFailure = isPlainFailure(call.outcome) && tookNanos <= Math.max(QUICK_NANOS, QUICK_FACTOR * usualNanos);
    call.reportingThread = thisThread();
    failures.addFirst(call);
    if (failures.size() > FAILURES_MAX) {
      failures.removeLast();
    }
  }

  /**
   * Finds the failure that the retry library asks about, and returns whether it was quick. That is this thread's latest one, or
   * else any thread's.
   */
  public synchronized boolean claimFailure(Outcome outcome) {
    long thread = thisThread();
    failures.removeIf(call -> call.askingThread == thread);
    WatchedCall failed = latest(call -> call.askingThread == 0 && call.reportingThread == thread)
        .or(() -> latest(call -> call.askingThread == 0)).orElse(null);
    if (failed == null) {
      return false;
    }
    failed.askingThread = thread;
    failed.isQuickFailure &= isPlainFailure(outcome);
    return failed.isQuickFailure;
  }

  public synchronized boolean spend(boolean mayRetry) {
    return earned.spend(mayRetry);
  }

  public synchronized void refund() {
    earned.refund();
  }

  /** Notes when this thread's claimed failure will be retried. Unlike the predicate, this does not follow the last attempt. */
  public synchronized void expect(int retry, long due) {
    long thread = thisThread();
    latest(call -> call.askingThread == thread).ifPresent(failed -> {
      failures.remove(failed);
      failed.isFirstAttempt = retry == 1 && failed.reportingThread == thread;
      if (retry > 1 && failed.reportingThread == thread && failed.isQuickFailure && !failed.isRetry) {
        schedulers.add(failed.thread);
      }
      if (failed.isQuickFailure && expected.size() < EXPECTED_MAX) {
        boolean sleeps = !failed.isAsynchronous && failed.thread == thread && !EventLoops.isCurrentThread();
        expected.add(new ExpectedRetry(due, sleeps ? Thread.currentThread() : null));
      }
    });
  }

  private Optional<WatchedCall> latest(Predicate<WatchedCall> test) {
    return failures.stream().filter(test).findFirst();
  }

  /** Returns whether it is a failure that shows no sign of an overload. */
  private static boolean isPlainFailure(Outcome outcome) {
    return outcome.result() == Outcome.Result.FAILURE && !UNAVAILABLE.contains(outcome.kind()) && outcome.retryAfter().isZero();
  }

  private static long thisThread() {
    return Thread.currentThread().threadId();
  }
}
