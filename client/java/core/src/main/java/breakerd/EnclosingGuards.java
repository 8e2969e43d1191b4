package breakerd;

import java.util.concurrent.Executor;

/**
 * A snapshot of the guards and the {@link RequestScope} that enclose the running code. Pass it to another thread, so that
 * guards on that thread share the enclosing permit and belong to the same request.
 */
public final class EnclosingGuards {
  private static final ThreadLocal<Permit> INNERMOST = new ThreadLocal<>();

  private final Permit permit = innermost();
  private final RequestHistory request = RequestScope.current(permit);

  private EnclosingGuards() {}

  /** Returns the guards around this thread's running code. */
  public static EnclosingGuards current() {
    return new EnclosingGuards();
  }

  /** Runs code inside these guards. */
  public <T, E extends Throwable> T run(Action<T, E> code) throws E {
    RequestScope.Entry entry = RequestScope.switchTo(request);
    try (entry) {
      return within(permit, code);
    }
  }

  /** Returns an executor whose tasks run inside these guards. */
  public Executor around(Executor executor) {
    return task -> executor.execute(() -> run(() -> {
      task.run();
      return null;
    }));
  }

  static Permit innermost() {
    return INNERMOST.get();
  }

  /** Makes a permit the innermost one, and returns the one that the caller must restore. */
  static Permit enter(Permit permit) {
    Permit before = INNERMOST.get();
    INNERMOST.set(permit);
    return before;
  }

  static <T, E extends Throwable> T within(Permit permit, Action<T, E> code) throws E {
    Permit before = enter(permit);
    try {
      return code.run();
    } finally {
      INNERMOST.set(before);
    }
  }
}
