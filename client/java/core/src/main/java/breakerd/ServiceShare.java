package breakerd;

import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.ServicePool;
import java.util.concurrent.atomic.AtomicInteger;

/** The use of one pool by one service, with all names below it. The pool's lock guards it. */
final class ServiceShare {
  private static final AtomicInteger IDS = new AtomicInteger();

  final int id = IDS.incrementAndGet();
  final Key key;
  final Reserve reserve = new Reserve();
  final ServicePool connections = new ServicePool(reserve);
  final ScopeCounts scopes = new ScopeCounts();
  int counted;
  int waiting;
  int queued;

  record Key(Pool pool, String service) {}

  ServiceShare(Key key) {
    this.key = key;
  }
}
