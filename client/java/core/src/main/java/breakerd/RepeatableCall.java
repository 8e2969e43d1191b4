package breakerd;

import breakerd.internal.cache.CachedValues;
import breakerd.internal.call.Gate;
import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Lateness;
import breakerd.internal.repeat.RetryWatch;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** Decides, pays for and reports the second attempt of one call. {@link BlockingRepeat} or {@link AsyncRepeat} runs it. */
final class RepeatableCall {
  /** The agent does not count the refusal of a call that states a wait. */
  private static final Duration NOMINAL_WAIT = Duration.ofNanos(1000);

  final Service service;
  final Lateness lateness;
  final CallAttempt first;

  private final Agent agent;
  private final Balancer balancer;
  private final RetryWatch watch;

  /** What has paid for a second attempt. A late one takes both the general budget and the credit. */
  enum Payment { GENERAL, EARNED, LATE }

  /** A second attempt that has its permit. It must begin or be withdrawn. */
  record Second(CallAttempt attempt, Permit permit, Payment payment) {}

  RepeatableCall(Service service, Choice choice) {
    this.service = service;
    agent = service.agent;
    balancer = agent.balancer(service);
    lateness = balancer.lateness();
    watch = agent.retryWatches().watch(service.name);
    first = new CallAttempt(choice, false, lateness);
  }

  /** Returns whether this thread runs inside an attempt, so that only the outer call may repeat. */
  static boolean isInsideAttempt() {
    Permit enclosing = EnclosingGuards.innermost();
    return enclosing != null && enclosing.attempt != null && (enclosing.attempt.outcome() == null || enclosing.attempt.hasLost());
  }

  /** Requests a second attempt, inside the caller's guards. The result is null if it is denied. */
  CompletableFuture<Second> requestSecond(boolean isLate, boolean isBlocking) {
    Choice other = first.wasOrdinary() && agent.isClosed(service) ? first.choice.elsewhere() : null;
    Payment payment = other == null ? null : isLate ? payForLateness() : payForFailure();
    if (payment == null) {
      return CompletableFuture.completedFuture(null);
    }
    CallAttempt attempt = new CallAttempt(other, true, lateness);
    Service called = (isBlocking ? service : service.asynchronous()).through(Gate.BREAKER).withWait(NOMINAL_WAIT).with(other);
    return Permit.acquireAtOnce(called, isBlocking).thenApply(permit -> {
      if (permit == null) {
        refund(payment);
        return null;
      }
      return new Second(attempt, permit, payment);
    });
  }

  /** Starts the second attempt, and returns its entry of the list. */
  String begin(Second second) {
    if (second.payment() == Payment.EARNED) {
      agent.retryBudget(service).exemptCall();
    }
    if (second.payment() != Payment.LATE && hasFailedQuickly()) {
      watch.markRetry(second.permit().watchedCall);
    }
    return second.attempt().begin(second.permit());
  }

  void withdraw(Second second) {
    second.permit().report(Outcome.CANCELLED);
    refund(second.payment());
  }

  /** Records the end of a call whose second attempt has begun. */
  void end(Second second, boolean isSaved) {
    boolean isLate = second.payment() == Payment.LATE;
    if (isLate && isSaved) {
      lateness.recordWin();
    }
    synchronized (balancer) {
      balancer.reports.reportSecondAttempt(isLate, isSaved);
    }
    // The policy's fallback must judge the attempt that the caller gets, whichever has ended last.
    InnerCalls observer = second.permit().observer;
    Outcome outcome = isSaved ? Outcome.SUCCESS : first.outcome();
    if (observer != null && outcome != null) {
      observer.note(service.name, Outcome.SUCCESS);
      observer.note(service.name, outcome);
    }
  }

  /** Closes an attempt's result, unless the caller gets the same object. */
  static void discard(Object value, Object returned) {
    if (value != returned) {
      CachedValues.discard(value);
    }
  }

  private boolean hasFailedQuickly() {
    return watch.isQuickFailure(first.permit().watchedCall);
  }

  private Payment payForFailure() {
    if (agent.spendRetry(service)) {
      return Payment.GENERAL;
    }
    return hasFailedQuickly() && agent.spendEarnedRetry(service) ? Payment.EARNED : null;
  }

  private Payment payForLateness() {
    if (!lateness.spend()) {
      return null;
    } else if (agent.spendRetry(service)) {
      return Payment.LATE;
    }
    lateness.refund();
    return null;
  }

  private void refund(Payment payment) {
    if (payment == Payment.EARNED) {
      watch.refund();
    } else {
      agent.retryBudget(service).refund();
    }
    if (payment == Payment.LATE) {
      lateness.refund();
    }
  }
}
