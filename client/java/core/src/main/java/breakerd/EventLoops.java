package breakerd;

import java.util.Arrays;
import java.util.List;

/** Recognizes threads that must not wait, without depending on their libraries. */
public final class EventLoops {
  /** The ends of type names, because libraries are often relocated. */
  private static final List<String> TYPES = List.of(
      "reactor.core.scheduler.NonBlocking", ".FastThreadLocalThread", ".schedulers.NonBlockingThread",
      "xnio.nio.WorkerThread", ".CoroutineScheduler$Worker");

  private static final ClassValue<Boolean> IS_LOOP = new ClassValue<>() {
    @Override
    protected Boolean computeValue(Class<?> type) {
      return TYPES.stream().anyMatch(type.getName()::endsWith) || Arrays.stream(type.getInterfaces()).anyMatch(this::get)
          || type.getSuperclass() != null && get(type.getSuperclass());
    }
  };

  private EventLoops() {}

  /** Returns whether this thread belongs to Reactor, Netty, RxJava, XNIO or Kotlin's coroutines. */
  public static boolean isCurrentThread() {
    return IS_LOOP.get(Thread.currentThread().getClass());
  }
}
