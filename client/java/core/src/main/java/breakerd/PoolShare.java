package breakerd;

import breakerd.internal.base.Wire;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.ServicePool;
import breakerd.internal.pool.Slots;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

/** One name's use of one pool. */
final class PoolShare {
  private static final AtomicInteger IDS = new AtomicInteger();

  final long id;
  final ServiceShare service;
  final Pool pool;
  final Tally tally;
  final AtomicLong rejected = new AtomicLong();
  final AtomicLong wouldReject = new AtomicLong();

  // Under the pool's lock.
  final Reserve reserve;
  final Reserve.Endpoint endpoint = new Reserve.Endpoint();
  final ServicePool.Name pooled = new ServicePool.Name();
  final ScopeCounts scopes = new ScopeCounts();
  int counted;
  long timerDue = Long.MAX_VALUE;

  /** Whether requests call the name from their own virtual threads. */
  volatile boolean hasVirtualThreads;

  // Since the last periodic report.
  volatile boolean hasCalls;
  boolean hasReportedRejection;

  /** Whether the agent gets periodic reports. Under the lock of {@link PoolReports}. */
  boolean isReported;

  PoolShare(ServiceShare service, Tally tally) {
    this.service = service;
    this.tally = tally;
    id = Slots.id(service.id, IDS.incrementAndGet());
    pool = service.key.pool();
    reserve = service.reserve;
  }

  /** Returns whether the rule needs to see and to time each call. */
  boolean isTight() {
    return pool.isBusy || reserve.hasShortage(endpoint) || hasServicePool();
  }

  boolean hasServicePool() {
    return service.connections.size > 0;
  }

  boolean isInUse() {
    return hasCalls || rejected.get() > 0 || pool.usage(this).endpoint() > 0;
  }

  String takeReport() {
    Reserve.Learned learned = pool.learned(this);
    List<Object> fields = new ArrayList<>(List.of(tally.name(), pool.size.workers(), pool.size.source(), 0, 0,
        pool.reportedHeld(this), Math.min(rejected.getAndSet(0), Integer.MAX_VALUE),
        Math.min(wouldReject.getAndSet(0), Integer.MAX_VALUE),
        learned.samples(), learned.latencyMicros(), learned.shortagePpm()));
    if (hasVirtualThreads || hasServicePool()) {
      fields.addAll(List.of(hasVirtualThreads ? 1 : 0, service.connections.size));
    }
    return Wire.line("pool", fields.toArray());
  }
}
