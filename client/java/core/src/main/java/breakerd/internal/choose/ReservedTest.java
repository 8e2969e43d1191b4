package breakerd.internal.choose;

import java.util.concurrent.TimeUnit;

/** One call's right to make a test that the agent asks for. The agent hears of it only when it begins. */
public final class ReservedTest {
  /** The agent paces the tests of an instance that is out, but repeats its request until it hears of one. */
  private static final long OUT_INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(5);

  private static final long INTERVAL_NANOS = TimeUnit.MINUTES.toNanos(1);

  public final Offer.Pick pick;

  private final Balancer balancer;

  ReservedTest(Balancer balancer, Offer.Pick pick) {
    this.balancer = balancer;
    this.pick = pick;
    pick.instance().testReserved = pick.time();
  }

  static boolean isDue(Instance instance, boolean isOut, long now) {
    return (instance.testReserved == null || now - instance.testReserved >= OUT_INTERVAL_NANOS)
        && (instance.testBegan == null || now - instance.testBegan >= (isOut ? OUT_INTERVAL_NANOS : INTERVAL_NANOS));
  }

  public void begin() {
    synchronized (balancer) {
      pick.instance().testBegan = System.nanoTime();
      balancer.reports.reportTest(pick.instance());
    }
  }

  /** Leaves the test to the next call. */
  public void release() {
    synchronized (balancer) {
      pick.instance().testReserved = null;
    }
  }
}
