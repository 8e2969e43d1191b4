package breakerd.testing;

import java.time.Duration;
import java.util.function.BooleanSupplier;

/** Waits for what eventually happens. */
public final class Conditions {
  /** The limit of every wait, and of every timeout that is not the test's subject. It only reports a failure. */
  public static final Duration DEADLINE = Duration.ofSeconds(60);

  private Conditions() {}

  public static void await(BooleanSupplier condition) throws InterruptedException {
    long began = System.nanoTime();
    while (!condition.getAsBoolean()) {
      if (System.nanoTime() - began > DEADLINE.toNanos()) {
        throw new AssertionError("the condition is still false after " + DEADLINE);
      }
      Thread.sleep(20);
    }
  }

  public static void collectUntil(BooleanSupplier condition) throws InterruptedException {
    await(() -> {
      System.gc();
      return condition.getAsBoolean();
    });
  }
}
