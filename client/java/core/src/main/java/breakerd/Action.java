package breakerd;

/**
 * A call that throws only what it declares.
 *
 * @param <T> the type of the call's result
 * @param <E> the checked exception that the call throws, or {@link RuntimeException} if it throws none
 */
@FunctionalInterface
public interface Action<T, E extends Throwable> {
  /** Makes the call. */
  T run() throws E;
}
