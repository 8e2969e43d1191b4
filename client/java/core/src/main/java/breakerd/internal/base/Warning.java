package breakerd.internal.base;

import java.lang.System.Logger.Level;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Logs one kind of problem, at most once a minute. */
public final class Warning {
  private static final long MINUTE = TimeUnit.MINUTES.toNanos(1);

  private final AtomicLong logged = new AtomicLong(System.nanoTime() - MINUTE);

  public void log(String message) {
    long last = logged.get();
    if (System.nanoTime() - last >= MINUTE && logged.compareAndSet(last, System.nanoTime())) {
      System.getLogger("breakerd").log(Level.WARNING, message);
    }
  }
}
