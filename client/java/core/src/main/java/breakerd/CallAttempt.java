package breakerd;

import breakerd.Outcome.Result;
import breakerd.internal.choose.Lateness;
import breakerd.internal.outcome.Classifier;

/** One of the two attempts of a {@link RepeatableCall}. Its permit, and those of the guards inside it, follow its state. */
final class CallAttempt {
  final Choice choice;
  final boolean isSecond;

  private final Lateness lateness;

  /** Null until it begins. */
  private volatile Permit permit;

  private long began;
  private boolean wasOrdinary;
  private boolean hasExceededTimeout;

  /** What has counted for its instance, which may be the failure of an inner guard. */
  private Outcome ofInstance;

  /** Null until it ends. */
  private volatile Outcome outcome;

  private volatile boolean hasLost;

  CallAttempt(Choice choice, boolean isSecond, Lateness lateness) {
    this.choice = choice;
    this.isSecond = isSecond;
    this.lateness = lateness;
    choice.attempt = this;
  }

  /** Starts the clock, and returns the attempt's entry of the list. */
  String begin(Permit granted) {
    wasOrdinary = granted.isOrdinary();
    began = System.nanoTime();
    permit = granted;
    return choice.begin();
  }

  /** Takes the outcome of the function itself, and the one that its permit reports after any inner guards. */
  void end(Outcome own, Outcome reported) {
    ofInstance = choice.recorded();
    Outcome ending = own.result() != Result.SUCCESS ? own : reported.result() == Result.CANCELLED ? ofInstance : reported;
    if (permit != null) {
      long tookNanos = elapsedNanos();
      hasExceededTimeout = permit.timeout().filter(timeout -> tookNanos > timeout.toNanos()).isPresent();
      if (ending.result() == Result.SUCCESS) {
        lateness.recordSuccess(tookNanos);
      }
    }
    outcome = ending;
  }

  /** Reports it as cancelled, unless it has ended. This must precede the cancellation of its future. */
  void lose() {
    if (outcome == null) {
      hasLost = true;
      choice.recordLoss(!isSecond);
      permit.report(Outcome.CANCELLED);
    }
  }

  Permit permit() {
    return permit;
  }

  Outcome outcome() {
    return outcome;
  }

  long elapsedNanos() {
    return System.nanoTime() - began;
  }

  boolean wasOrdinary() {
    return wasOrdinary;
  }

  boolean hasLost() {
    return hasLost;
  }

  boolean hasSucceeded() {
    return outcome != null && outcome.result() == Result.SUCCESS;
  }

  boolean hasTimedOut() {
    return hasExceededTimeout || outcome.result() == Result.TIMEOUT || ofInstance.result() == Result.TIMEOUT;
  }

  /** Returns whether it has ended in a way that rules out a second attempt. The error is null if there is a value. */
  boolean isFinal(Object value, Throwable error) {
    if (outcome == null || !outcome.isFailure() || asksForPause(outcome) || asksForPause(ofInstance)) {
      return true;
    }
    try {
      return error == null ? Classifier.isResponse(value) && Classifier.hasRetryAfter(value)
          : error instanceof Error || Classifier.isControlFlow(error)
              || Classifier.causes(error).anyMatch(Classifier::hasRetryAfter);
    } catch (RuntimeException | LinkageError unreadable) {
      return true;
    }
  }

  private static boolean asksForPause(Outcome outcome) {
    return outcome.result() == Result.THROTTLED || !outcome.retryAfter().isZero();
  }
}
