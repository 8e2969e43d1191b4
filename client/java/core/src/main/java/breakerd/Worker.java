package breakerd;

import breakerd.internal.pool.Slots;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** One call's claim to a worker. Its {@link Pool} changes the fields, under the pool's lock. */
final class Worker {
  final PoolShare share;

  /** Where the call is counted, unless the pool's own counters have it. */
  int slot;

  /** Whether the end of the call needs the pool's lock. */
  volatile boolean needsLock;

  Phase phase;
  boolean mayWait;

  /** The call that makes this attempt, or null for a call without a wait. */
  Waiter waiter;

  /** Whether that attempt was refused where an ordinary call would wait. */
  boolean wouldWait;

  /** The scope under which it is counted, even after that has ended. Null if it counts as a request of its own. */
  RequestHistory request;

  /** Completes when the pool has decided. Null if it has done so at once. */
  CompletableFuture<Void> decided;

  /** The call around this one. It is not counted while inner calls stand for its worker. */
  Worker outer;

  int innerCalls;

  /** A call is idle before it asks, and while it is open without waiting for its service. It is queued in a {@link WaitQueue}. */
  enum Phase { IDLE, WAITING, QUEUED, IN_FLIGHT, REJECTED, ENDED }

  Worker(PoolShare share, int slot) {
    this.share = share;
    this.slot = slot;
    phase = slot == Slots.NONE ? Phase.IDLE : Phase.IN_FLIGHT;
  }

  boolean isActive() {
    return phase == Phase.WAITING || phase == Phase.QUEUED || phase == Phase.IN_FLIGHT;
  }

  int held() {
    return phase == Phase.IN_FLIGHT && innerCalls == 0 ? 1 : 0;
  }

  /** Waits for the pool's decision. An interruption ends the wait. */
  void await() {
    try {
      decided.get();
    } catch (InterruptedException | ExecutionException interrupted) {
      share.pool.stopWaiting(this);
      Thread.currentThread().interrupt();
    }
  }
}
