package breakerd;

/**
 * An application's own rule for the outcome of a call, for use with {@link Service#classify}. An implementation must be
 * thread-safe, and may be called more than once for the same result.
 */
@FunctionalInterface
public interface OutcomeClassifier {
  /** Returns the outcome of a call, or null for the default. {@code error} is null if the call has returned a result. */
  Outcome classify(Object result, Throwable error);
}
