package breakerd;

/** Decides how the calls of {@link Service#classify} count. It must be thread-safe, and may see a result more than once. */
@FunctionalInterface
public interface OutcomeClassifier {
  /** Returns the outcome of a call, or null for the default. {@code error} is null if the call has returned a result. */
  Outcome classify(Object result, Throwable error);
}
