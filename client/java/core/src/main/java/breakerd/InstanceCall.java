package breakerd;

/**
 * A call to one instance of a service.
 *
 * @param <T> the type of its result
 * @param <E> the checked exception that it throws
 */
@FunctionalInterface
public interface InstanceCall<T, E extends Throwable> {
  /** Calls the instance, which is an entry of the caller's list. */
  T run(String instance) throws E;
}
