package breakerd;

import java.time.Duration;

/**
 * The settings of the breakers that decide calls in this process while no agent answers.
 *
 * @param failures how many consecutive failures or timeouts open a service's breaker
 * @param waitTime how long an open breaker rejects calls before it allows one probe
 */
public record LocalBreaker(int failures, Duration waitTime) {
  /** The default settings: a breaker opens after five consecutive failures, and allows a probe after five seconds. */
  public static final LocalBreaker DEFAULT = new LocalBreaker(5, Duration.ofSeconds(5));

  /** Checks the settings. */
  public LocalBreaker {
    if (failures < 1) {
      throw new IllegalArgumentException("the local breaker's failures must be at least 1, not " + failures);
    }
    if (waitTime.isNegative() || waitTime.isZero() || waitTime.compareTo(Duration.ofDays(1)) > 0) {
      throw new IllegalArgumentException("the local breaker's wait must be above 0 and at most a day, not " + waitTime);
    }
  }
}
