package breakerd;

import breakerd.Outcome.Result;
import breakerd.Protocol.Mode;
import breakerd.Reserve.Admission;
import breakerd.Reserve.Ending;
import breakerd.Reserve.Usage;
import breakerd.Worker.Phase;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** Counts the calls that hold the application's workers, and queues those that must wait. Clients of one size share it. */
final class Pool {
  private static final Map<PoolSize, Pool> ALL = new ConcurrentHashMap<>();
  private static final long START = System.nanoTime();

  final PoolSize size;

  private final Slots slots;
  private final Set<Worker> waiting = new LinkedHashSet<>();

  /** The calls in flight without a slot. */
  private int counted;

  /** Whether it may be half full. Below that, the rule allows every call. */
  volatile boolean isBusy;

  private Pool(PoolSize size) {
    this.size = size;
    slots = new Slots(size.workers() <= 1 ? Slots.COUNT_MAX : size.workers() / 4);
  }

  static Pool of(PoolSize size) {
    return ALL.computeIfAbsent(size, Pool::new);
  }

  /** Returns a call that is in flight, waiting or rejected. {@code enclosing} is null without a guard around it. */
  Worker enter(PoolShare share, Grant enclosing, boolean mayWait) {
    Worker worker = new Worker(share, enclosing != null || share.isTight() ? Slots.NONE : slots.take(share.id));
    if (worker.slot == Slots.NONE) {
      admit(worker, enclosing, mayWait);
    }
    return worker;
  }

  private synchronized void admit(Worker worker, Grant enclosing, boolean mayWait) {
    worker.needsLock = true;
    if (enclosing != null && enclosing.worker.share.pool == this && takeOver(enclosing)) {
      worker.outer = enclosing.worker;
    }
    // This uncounts the outer call before the decision.
    move(worker, Phase.WAITING);
    Phase next = decide(worker.share, mayWait);
    move(worker, next);
    if (next == Phase.WAITING) {
      worker.decided = new CompletableFuture<>();
      waiting.add(worker);
    }
  }

  void recordSent(PoolShare share) {
    if (share.reserve.hasShortage()) {
      synchronized (this) {
        share.reserve.recordSent(now());
      }
    }
  }

  synchronized void stopWaiting(Worker worker) {
    if (waiting.remove(worker)) {
      move(worker, Phase.REJECTED);
    }
  }

  void setResting(Grant grant, boolean isResting) {
    update(() -> {
      if (takeOver(grant)) {
        move(grant.worker, isResting ? Phase.IDLE : Phase.IN_FLIGHT);
      }
    });
  }

  /** Ends a call, once. Its duration is zero if it was not timed. */
  void leave(Worker worker, Result result, long tookNanos) {
    if (tookNanos == 0 && !worker.needsLock && !isBusy) {
      slots.free(worker.slot);
    } else {
      update(() -> end(worker, result, tookNanos));
    }
  }

  private void end(Worker worker, Result result, long tookNanos) {
    vacateSlot(worker);
    move(worker, Phase.ENDED);
    worker.outer = null;
    if (tookNanos == 0 || result == Result.CANCELLED) {
      return;
    }
    Usage usage = usage(worker.share);
    Ending ending = result == Result.SUCCESS || result == Result.IGNORED ? Ending.ANSWER : Ending.ERROR;
    if (worker.share.reserve.recordEnd(now(), usage, ending, tookNanos) && usage.total() + waiting.size() >= size.workers()) {
      // The calls outnumber the workers, so they are a fan-out.
      for (Worker waiter : waiting) {
        if (waiter.share == worker.share) {
          move(waiter, Phase.IN_FLIGHT);
        }
      }
    }
  }

  synchronized Usage usage(PoolShare share) {
    return new Usage(size.workers(), counted + slots.taken(), share.counted + slots.takenBy(share.id));
  }

  /** Makes a change, and decides the waiting calls in order before a new call can ask. They continue outside the lock. */
  private void update(Runnable change) {
    List<Worker> decided;
    synchronized (this) {
      change.run();
      if (waiting.isEmpty()) {
        return;
      }
      decided = new ArrayList<>();
      Set<PoolShare> full = new HashSet<>();
      for (Worker waiter : waiting) {
        if (waiter.phase == Phase.WAITING && !full.contains(waiter.share)) {
          move(waiter, decide(waiter.share, true));
        }
        if (waiter.phase == Phase.WAITING) {
          full.add(waiter.share);
        } else {
          decided.add(waiter);
        }
      }
      decided.forEach(waiting::remove);
    }
    decided.forEach(waiter -> waiter.decided.complete(null));
  }

  private Phase decide(PoolShare share, boolean mayWait) {
    Mode mode = share.tally.mode();
    Admission admission = mode == Mode.OFF || !isBusy ? Admission.ALLOW : share.reserve.admit(now(), usage(share));
    if (admission == Admission.REJECT && mode == Mode.SHADOW) {
      share.wouldReject.incrementAndGet();
    } else if (admission == Admission.REJECT) {
      return Phase.REJECTED;
    } else if (admission == Admission.WAIT && mode == Mode.ENFORCE && mayWait) {
      if (!share.hasTimer) {
        share.hasTimer = true;
        CompletableFuture.delayedExecutor(share.reserve.waitUntil() - now(), TimeUnit.NANOSECONDS, Runnable::run)
            .execute(() -> update(() -> share.hasTimer = false));
      }
      return Phase.WAITING;
    }
    return Phase.IN_FLIGHT;
  }

  /** Brings a call under the lock, unless it has ended. A call that ends meanwhile either sees the flag, or is seen as used. */
  private boolean takeOver(Grant grant) {
    grant.worker.needsLock = true;
    if (grant.isUsed()) {
      return false;
    }
    vacateSlot(grant.worker);
    return true;
  }

  private void vacateSlot(Worker worker) {
    if (worker.slot != Slots.NONE) {
      count(worker.share, 1);
      slots.free(worker.slot);
      worker.slot = Slots.NONE;
    }
  }

  private void move(Worker worker, Phase next) {
    boolean wasActive = worker.isActive();
    int held = worker.held();
    worker.phase = next;
    count(worker.share, worker.held() - held);
    Worker outer = worker.outer;
    if (outer != null && worker.isActive() != wasActive) {
      int outerHeld = outer.held();
      outer.innerCalls += wasActive ? -1 : 1;
      count(outer.share, outer.held() - outerHeld);
    }
  }

  private void count(PoolShare share, int calls) {
    share.counted += calls;
    counted += calls;
    if (isBusy != (size.workers() > 1 && counted + slots.count >= size.workers() / 2)) {
      isBusy = !isBusy;
    }
  }

  private static long now() {
    return System.nanoTime() - START;
  }
}
