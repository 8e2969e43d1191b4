package breakerd;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The library's threads. They keep neither the process nor their creator's thread-local values alive. */
final class Threads {
  /** Null on a JVM without virtual threads. */
  private static final MethodHandle IS_VIRTUAL = findIsVirtual();

  private Threads() {}

  static boolean isCurrentVirtual() {
    try {
      return IS_VIRTUAL != null && (boolean) IS_VIRTUAL.invokeExact(Thread.currentThread());
    } catch (Throwable unavailable) {
      return false;
    }
  }

  private static MethodHandle findIsVirtual() {
    try {
      return MethodHandles.publicLookup().findVirtual(Thread.class, "isVirtual", MethodType.methodType(boolean.class));
    } catch (ReflectiveOperationException absent) {
      return null;
    }
  }

  static Thread daemon(String name, Runnable task) {
    Thread thread = new Thread(null, task, name, 0, false);
    thread.setDaemon(true);
    return thread;
  }

  /** Returns a pool that has no threads while it is idle. */
  static Executor pool(String name, int threads, int queuedMax, RejectedExecutionHandler whenFull) {
    ThreadPoolExecutor pool = new ThreadPoolExecutor(
        threads, threads, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(queuedMax), task -> daemon(name, task), whenFull);
    pool.allowCoreThreadTimeOut(true);
    return pool;
  }
}
