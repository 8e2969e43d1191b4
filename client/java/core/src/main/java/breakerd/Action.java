package breakerd;

/**
 * A call that throws only what it declares.
 *
 * @param <T> its result
 * @param <E> its checked exception, or {@link RuntimeException}
 */
@FunctionalInterface
public interface Action<T, E extends Throwable> {
  /** Makes the call. */
  T run() throws E;
}
