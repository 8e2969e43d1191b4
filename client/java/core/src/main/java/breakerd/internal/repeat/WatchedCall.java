package breakerd.internal.repeat;

import breakerd.Outcome;
import breakerd.Retries;

/** One call to a name that has {@link Retries}. The lock of its {@link RetryWatch} guards the fields. Threads are ids. */
public final class WatchedCall {
  public final RetryWatch watch;
  public final long began;
  final long thread;
  final boolean isAsynchronous;

  /** Whether it is known to be the retry of a quick failure. */
  boolean isRetry;

  /** Whether the retry library has shown that it is no retry. */
  boolean isFirstAttempt;

  /** The outcome of the last guard of the same name inside it, or null. */
  Outcome inner;

  /** The guard of the same name around it, or null. */
  WatchedCall outer;

  /** Null until it ends. */
  Outcome outcome;

  boolean isQuickFailure;
  long reportingThread;

  /** The thread that has asked whether to retry it, or zero. */
  long askingThread;

  WatchedCall(RetryWatch watch, long began, long thread, boolean isAsynchronous) {
    this.watch = watch;
    this.began = began;
    this.thread = thread;
    this.isAsynchronous = isAsynchronous;
  }

  boolean hasSucceeded() {
    return outcome.result() == Outcome.Result.SUCCESS;
  }
}
