package breakerd.testing;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The time that the library reads in tests. It follows real time, except in a test with a {@link StoppedClock}. The library's
 * timers always fire in real time, and then judge by this clock.
 */
public final class VirtualClock {
  private static final AtomicLong STOPPED = new AtomicLong();
  private static final AtomicLong ADVANCED = new AtomicLong();
  private static volatile long offset;
  /** The thread that has stopped the clock, or null while it runs. */
  private static volatile Thread owner;

  private VirtualClock() {}

  /** Moves the clock forward, whether it is stopped or not. */
  public static synchronized void advance(Duration duration) {
    STOPPED.addAndGet(duration.toNanos());
    ADVANCED.addAndGet(duration.toNanos());
    offset += duration.toNanos();
  }

  /** Lets the stopped clock run during code that waits for a real timeout. The library then measures at least that long. */
  public static <T> T running(Callable<T> code) throws Exception {
    resume();
    try {
      return code.call();
    } finally {
      stop();
    }
  }

  /** Replaces {@link System#nanoTime}. Each reading of a stopped clock takes a nanosecond, so that events keep their order. */
  public static long nanoTime() {
    return owner == null ? System.nanoTime() + offset : STOPPED.incrementAndGet();
  }

  /** Returns a time that passes only by {@link #advance}. */
  public static long advancedNanos() {
    return ADVANCED.get();
  }

  /** Replaces {@link TimeUnit#sleep}. The thread that has stopped the clock advances it instead of sleeping. */
  public static void sleep(TimeUnit unit, long length) throws InterruptedException {
    if (owner != Thread.currentThread() || length <= 0 || owner.isInterrupted()) {
      unit.sleep(length);
    } else {
      advance(Duration.ofNanos(unit.toNanos(length)));
    }
  }

  static synchronized void stop() {
    if (!ClockAgent.isInstalled) {
      throw new IllegalStateException("the virtual clock needs the option -javaagent of the parent POM");
    }
    STOPPED.set(nanoTime());
    owner = Thread.currentThread();
  }

  static synchronized void resume() {
    offset = nanoTime() - System.nanoTime();
    owner = null;
  }
}
