package breakerd;

import java.util.concurrent.atomic.AtomicLong;

/** One service's use of one pool. */
final class PoolShare {
  private static final AtomicLong IDS = new AtomicLong();

  final long id = IDS.incrementAndGet();
  final Pool pool;
  final Tally tally;
  final AtomicLong rejected = new AtomicLong();
  final AtomicLong wouldReject = new AtomicLong();

  // Under the pool's lock.
  final Reserve reserve = new Reserve();
  int counted;
  boolean hasTimer;

  // Since the last periodic report.
  volatile boolean hasCalls;
  boolean hasReportedRejection;

  /** Whether the agent gets periodic reports. Under the lock of {@link PoolReports}. */
  boolean isReported;

  PoolShare(Pool pool, Tally tally) {
    this.pool = pool;
    this.tally = tally;
  }

  /** Returns whether the rule needs to see and to time each call. */
  boolean isTight() {
    return pool.isBusy || reserve.hasShortage();
  }

  boolean isInUse() {
    return hasCalls || rejected.get() > 0 || pool.usage(this).own() > 0;
  }

  String takeReport() {
    return Protocol.line("pool", tally.name(), pool.size.workers(), pool.size.source(), 0, 0, pool.usage(this).own(),
        Math.min(rejected.getAndSet(0), Integer.MAX_VALUE), Math.min(wouldReject.getAndSet(0), Integer.MAX_VALUE));
  }
}
