package breakerd;

import java.util.function.BooleanSupplier;

/** Waits for a condition until the test's timeout. */
final class Conditions {
  private Conditions() {}

  static void await(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(20);
    }
  }

  static void collectUntil(BooleanSupplier condition) throws InterruptedException {
    await(() -> {
      System.gc();
      return condition.getAsBoolean();
    });
  }
}
