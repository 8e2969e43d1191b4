package breakerd.internal.base;

import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The library's threads. They keep neither the process nor their creator's thread-local values alive. */
public final class Threads {
  /** Runs timers and attempts, and takes the agent's answers in order. */
  public static final ScheduledExecutorService SCHEDULER = scheduler("breakerd-waits");

  /**
   * Ends the calls whose timer has expired. Their continuations may block, so no task waits for another. The common pool does
   * not fit, because the application's hanging calls may hold all its threads.
   */
  public static final Executor EXPIRIES = new ThreadPoolExecutor(
      0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS, new SynchronousQueue<>(), task -> daemon("breakerd-timeouts", task));

  private Threads() {}

  public static Thread daemon(String name, Runnable task) {
    Thread thread = Thread.ofPlatform().name(name).daemon().inheritInheritableThreadLocals(false).unstarted(task);
    // It would otherwise get the system class loader, which does not see the classes of a Spring Boot jar or a web archive.
    thread.setContextClassLoader(Thread.currentThread().getContextClassLoader());
    return thread;
  }

  /** Returns a scheduler with one thread, or none while it has no tasks. */
  private static ScheduledExecutorService scheduler(String name) {
    ScheduledThreadPoolExecutor scheduler = new ScheduledThreadPoolExecutor(1, task -> daemon(name, task));
    scheduler.setRemoveOnCancelPolicy(true);
    scheduler.setKeepAliveTime(1, TimeUnit.SECONDS);
    scheduler.allowCoreThreadTimeOut(true);
    return scheduler;
  }

  /** Ends early if the thread is interrupted, and leaves it so. */
  public static void sleep(long nanos) {
    try {
      TimeUnit.NANOSECONDS.sleep(nanos);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  /** Returns an executor whose tasks have the context class loader of the current thread. */
  public static Executor withCurrentClassLoader(Executor executor) {
    ClassLoader loader = Thread.currentThread().getContextClassLoader();
    return task -> executor.execute(() -> withClassLoader(loader, task));
  }

  public static void withClassLoader(ClassLoader loader, Runnable task) {
    Thread thread = Thread.currentThread();
    ClassLoader before = thread.getContextClassLoader();
    if (before == loader) {
      // Some threads of the JDK refuse any change.
      task.run();
      return;
    }
    thread.setContextClassLoader(loader);
    try {
      task.run();
    } finally {
      thread.setContextClassLoader(before);
    }
  }

  /** Returns a pool that has no threads while it is idle. */
  public static Executor pool(String name, int threads, int queuedMax, RejectedExecutionHandler whenFull) {
    ThreadPoolExecutor pool = new ThreadPoolExecutor(
        threads, threads, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(queuedMax), task -> daemon(name, task), whenFull);
    pool.allowCoreThreadTimeOut(true);
    return pool;
  }
}
