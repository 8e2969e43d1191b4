package breakerd;

import java.time.Duration;

/**
 * The result of a call with the policy's fallback.
 *
 * @param <T> the type of the value
 * @param value the result
 * @param source where the value comes from
 * @param age how old a cached value is, and otherwise zero
 */
public record Answer<T>(T value, Source source, Duration age) {
  /** Where a value comes from. */
  public enum Source {
    /** The call itself. */
    FRESH,
    /** An earlier call with the same key. */
    CACHED,
    /** The policy's {@code value}. */
    DEFAULT,
    /** The caller's fallback function. */
    FUNCTION
  }
}
