package breakerd;

import breakerd.internal.base.Futures;
import breakerd.internal.outcome.Classifier;
import breakerd.internal.repeat.RetryWatch;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/**
 * The predicates and the wait function for a retry library. Put the retry around the guard, and use {@link #waitBefore} with
 * the predicates, because that method applies {@code Retry-After}. The library also uses the pause that it returns to recognize
 * which call is the retry, so that successful retries can earn further retries.
 *
 * <p>Retry only calls that may be repeated: reads, or writes with an idempotency key.
 *
 * <p>If an attempt makes several calls to the service, put one guard around them all. Otherwise successful retries earn no
 * further ones.
 *
 * <p>If the service's {@linkplain Service#withWait wait} exceeds three seconds, neither the breaker's state nor the budget ends
 * the retries, because the agent paces each attempt.
 */
public final class Retries {
  private final Service service;
  private final Duration firstWait;
  private final Duration longestWait;

  Retries(Service service, Duration firstWait, Duration longestWait) {
    if (firstWait.isNegative() || firstWait.compareTo(longestWait) > 0 || longestWait.compareTo(Duration.ofDays(1)) > 0) {
      throw new IllegalArgumentException("expected 0 <= first wait <= longest wait <= a day: " + firstWait + ", " + longestWait);
    }
    this.service = service;
    this.firstWait = firstWait;
    this.longestWait = longestWait;
    watch();
  }

  /**
   * Returns whether to retry after this exception. If so, it takes a retry from the budget, even if the retry library has no
   * attempts left.
   */
  public boolean allows(Throwable error) {
    if (!(Futures.unwrap(error) instanceof Exception)) {
      return false;
    }
    Outcome outcome = Outcome.ofException(error);
    boolean isDropped = outcome.result() == Outcome.Result.ABANDONED && Classifier.isDropped(error);
    return isDropped ? spend(false) : spendOn(outcome);
  }

  /** Like {@link #allows}, for a result that may be an HTTP response. */
  public boolean allowsResult(Object result) {
    return spendOn(service.outcomeOf(result));
  }

  /** Returns an exponential backoff with jitter, or {@code Retry-After} if that is longer. The first retry is number 1. */
  public Duration waitBefore(int retry, Object errorOrResult) {
    Outcome outcome = errorOrResult instanceof Throwable error ? Outcome.ofException(error) : service.outcomeOf(errorOrResult);
    double backoff = Math.min(Math.scalb((double) firstWait.toMillis(), Math.max(retry, 1) - 1), longestWait.toMillis());
    // Retry libraries count whole milliseconds, and take zero to mean that they should stop.
    long jittered = Math.max((long) (backoff * ThreadLocalRandom.current().nextDouble(0.5, 1)), 1);
    if (outcome.isFailure()) {
      watch().expect(retry, System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(jittered));
    }
    return Duration.ofMillis(Math.max(jittered, outcome.retryAfter().plusNanos(999_999).toMillis()));
  }

  private RetryWatch watch() {
    return service.agent.retryWatches().watch(service.name);
  }

  private boolean spend(boolean isQuick) {
    return !Permit.wasLastCallWaived(service)
        && (service.isJob() || service.agent.spendRetry(service) || isQuick && service.agent.spendEarnedRetry(service));
  }

  private boolean spendOn(Outcome outcome) {
    return outcome.isFailure() && outcome.retryAfter().compareTo(longestWait) <= 0 && spend(watch().claimFailure(outcome));
  }
}
