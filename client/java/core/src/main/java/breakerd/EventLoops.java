package breakerd;

import breakerd.internal.base.Reflection;
import java.lang.reflect.Method;
import java.util.List;
import java.util.function.Predicate;

/** Recognizes threads that must not block, such as event loops, without depending on the libraries that create them. */
public final class EventLoops {
  // These are the ends of type names, because libraries are often relocated.
  private static final List<String> MARKERS =
      List.of("reactor.core.scheduler.NonBlocking", ".schedulers.NonBlockingThread", "xnio.nio.WorkerThread");

  // Netty and Kotlin use one class of thread for event loops and for blocking work, so they are asked about each call.
  private static final String NETTY = ".util.concurrent.FastThreadLocalThread";
  private static final String KOTLIN = ".CoroutineScheduler$Worker";

  private static final ClassValue<Predicate<Thread>> TESTS = new ClassValue<>() {
    @Override
    protected Predicate<Thread> computeValue(Class<?> type) {
      try {
        return testFor(type);
      } catch (ReflectiveOperationException | LinkageError unavailable) {
        // A blocked event loop is worse than a rejected call.
        return thread -> true;
      }
    }
  };

  private EventLoops() {}

  /**
   * Returns whether this thread runs an event loop of Netty, Vert.x or XNIO, a non-blocking scheduler of Reactor or RxJava, or
   * a task of Kotlin's {@code Dispatchers.Default}. It returns false in those libraries' thread pools for blocking work.
   */
  public static boolean isCurrentThread() {
    Thread thread = Thread.currentThread();
    return TESTS.get(thread.getClass()).test(thread);
  }

  private static Predicate<Thread> testFor(Class<?> type) throws ReflectiveOperationException {
    if (Reflection.types(type).stream().anyMatch(name -> MARKERS.stream().anyMatch(name::endsWith))) {
      return thread -> true;
    }
    for (Class<?> base = type; base != null; base = base.getSuperclass()) {
      if (base.getName().endsWith(NETTY)) {
        Method currentExecutor = load(base, NETTY, ".util.internal.ThreadExecutorMap").getMethod("currentExecutor");
        String loop = base.getName().replace(NETTY, ".channel.EventLoop");
        return thread -> ask(currentExecutor, found -> found != null && Reflection.types(found.getClass()).contains(loop));
      } else if (base.getName().endsWith(KOTLIN)) {
        Method mayNotBlock = load(base, KOTLIN, ".CoroutineSchedulerKt").getMethod("mayNotBlock", Thread.class);
        return thread -> ask(mayNotBlock, Boolean.TRUE::equals, thread);
      }
    }
    return thread -> false;
  }

  /** Loads another class from the same copy of a library. */
  private static Class<?> load(Class<?> known, String knownEnd, String end) throws ClassNotFoundException {
    return Class.forName(known.getName().replace(knownEnd, end), true, known.getClassLoader());
  }

  private static boolean ask(Method question, Predicate<Object> meansLoop, Object... arguments) {
    try {
      return meansLoop.test(question.invoke(null, arguments));
    } catch (ReflectiveOperationException unavailable) {
      return true;
    }
  }
}
