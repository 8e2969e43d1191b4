package breakerd;

import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionHandler;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The library's threads. They keep neither the process nor their creator's thread-local values alive. */
final class Threads {
  private Threads() {}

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
