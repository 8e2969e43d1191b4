package breakerd;

import breakerd.Outcome.Result;
import breakerd.Protocol.Mode;
import breakerd.Worker.Phase;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.Reserve.Admission;
import breakerd.internal.pool.Reserve.Ending;
import breakerd.internal.pool.Reserve.Role;
import breakerd.internal.pool.ServicePool;
import breakerd.internal.pool.ServicePool.Connections;
import breakerd.internal.pool.Slots;
import breakerd.internal.pool.Usage;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** Counts the requests that hold the application's workers, and queues calls that must wait. Clients of one size share it. */
final class Pool {
  private static final Map<PoolSize, Pool> ALL = new ConcurrentHashMap<>();
  private static final long START = System.nanoTime();

  final PoolSize size;
  final ScopeCounts scopes = new ScopeCounts();

  private final Slots slots;
  private final ScopedSlots scopedSlots;
  private final Set<Worker> waiting = new LinkedHashSet<>();

  /** The calls in flight without a slot. */
  private int counted;

  /** The calls in the queue, and one that is arriving. */
  private int undecided;

  /** The calls in a {@link WaitQueue}. */
  private int queued;

  /** Whether it may be half full. Below that, the rule allows every call. */
  volatile boolean isBusy;

  private Pool(PoolSize size) {
    this.size = size;
    slots = new Slots(size.workers() <= 1 ? Slots.COUNT_MAX : size.workers() / 4);
    scopedSlots = new ScopedSlots(slots);
  }

  static Pool of(PoolSize size) {
    return ALL.computeIfAbsent(size, Pool::new);
  }

  /**
   * Returns a call that is in flight, waiting or rejected. {@code enclosing} is null without a guard around it. The attempt of a
   * {@code waiter} is rejected where another call would wait.
   */
  Worker enter(PoolShare share, Grant enclosing, boolean mayWait, Waiter waiter, RequestHistory request) {
    share.reserve.noteCall(Pool::now);
    Worker worker = new Worker(share, enclosing != null || share.isTight() ? Slots.NONE : slots.take(share.id));
    if (worker.slot == Slots.NONE) {
      worker.mayWait = mayWait;
      worker.waiter = waiter;
      worker.request = request;
      resume(admit(worker, enclosing));
    } else if (request != null && size.isStated()) {
      // Other pools are large, or capped by their server, so their few calls in slots may count as requests.
      worker.request = request;
      scopedSlots.show(worker);
    }
    return worker;
  }

  /** Counts a call that waits for its permit, until it leaves. */
  synchronized Worker enqueue(PoolShare share, Grant enclosing) {
    Worker worker = new Worker(share, Slots.NONE);
    nest(worker, enclosing);
    move(worker, Phase.QUEUED);
    return worker;
  }

  /** Counts a call that must neither wait nor be rejected. */
  synchronized Worker enterUnchecked(PoolShare share, Grant enclosing, RequestHistory request) {
    Worker worker = new Worker(share, Slots.NONE);
    worker.request = request;
    nest(worker, enclosing);
    move(worker, Phase.IN_FLIGHT);
    return worker;
  }

  /** Counts the requests that hold a worker, and the queued calls. */
  synchronized int heldWithQueued() {
    scopedSlots.claimAll(this::vacateSlot);
    return counted - scopes.extraCalls() + slots.taken() + queued;
  }

  /** Counts the workers that a name holds, or its connections if they fill its share of its service's pool. */
  synchronized int reportedHeld(PoolShare share) {
    scopedSlots.claimAll(this::vacateSlot);
    return usage(share).endpoint() - (share.pooled.isBeyondShare() ? 0 : share.scopes.extraCalls());
  }

  /** Returns whether calls to a name's service wait for a worker. */
  synchronized boolean hasWaitingCalls(PoolShare share) {
    return share.service.waiting > 0;
  }

  private void nest(Worker worker, Grant enclosing) {
    worker.needsLock = true;
    if (enclosing != null && enclosing.worker.share.pool == this && takeOver(enclosing)) {
      worker.outer = enclosing.worker;
    }
  }

  private synchronized List<Worker> admit(Worker worker, Grant enclosing) {
    nest(worker, enclosing);
    // This uncounts the outer call before the decision.
    move(worker, Phase.WAITING);
    // Earlier calls go first, and this one may show them a fan-out.
    List<Worker> decided = decideWaiting();
    move(worker, decide(worker));
    if (worker.phase == Phase.WAITING) {
      worker.decided = new CompletableFuture<>();
      waiting.add(worker);
    } else if (hasRestOfRequest(worker)) {
      decided = new ArrayList<>(decided);
      decideRestOfRequest(worker, decided);
      decided.forEach(waiting::remove);
    }
    return decided;
  }

  void recordSent(PoolShare share) {
    if (share.reserve.hasShortage(share.endpoint)) {
      synchronized (this) {
        share.reserve.recordSent(share.endpoint, now());
      }
    }
  }

  synchronized Reserve.Learned learned(PoolShare share) {
    return share.reserve.learned();
  }

  void adopt(PoolShare share, Reserve.Learned learned) {
    update(() -> share.reserve.adopt(learned));
  }

  void stopWaiting(Worker worker) {
    synchronized (this) {
      if (waiting.remove(worker)) {
        move(worker, worker.share.tally.mode() == Mode.ENFORCE ? Phase.REJECTED : Phase.IN_FLIGHT);
      }
    }
    worker.decided.complete(null);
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
    if (tookNanos == 0 && !worker.needsLock && !isBusy && (worker.request == null || scopedSlots.withdraw(worker))) {
      slots.free(worker.slot);
    } else {
      update(() -> end(worker, result, tookNanos));
    }
  }

  private void end(Worker worker, Result result, long tookNanos) {
    if (worker.slot != Slots.NONE) {
      freeSlot(worker);
      worker.phase = Phase.IDLE;
    }
    move(worker, Phase.ENDED);
    worker.outer = null;
    if (tookNanos == 0 || result == Result.CANCELLED) {
      return;
    }
    Ending ending = result == Result.SUCCESS || result == Result.IGNORED ? Ending.ANSWER : Ending.ERROR;
    long now = now();
    worker.share.reserve.recordEnd(worker.share.endpoint, now, capped(worker, otherRequests(worker)), ending, tookNanos);
    if (ending == Ending.ANSWER) {
      worker.share.service.connections.recordAnswer(worker.share.pooled, now, tookNanos);
    }
  }

  /** Counts calls, whether or not they hold a worker. */
  synchronized Usage usage(PoolShare share) {
    ServiceShare service = share.service;
    return new Usage(size.workers(), counted + slots.taken(), service.counted + slots.takenByService(service.id),
        share.counted + slots.takenBy(share.id), undecided, service.waiting);
  }

  /** Returns the use by all requests but that of a call which waits or has ended. */
  private Usage otherRequests(Worker worker) {
    scopedSlots.claimAll(this::vacateSlot);
    Usage usage = ScopeCounts.byRequest(usage(worker.share), worker.request, worker.share);
    return worker.phase == Phase.WAITING && worker.request == null ? usage.withMoreWaiting(-1, -1) : usage;
  }

  /** Queued calls hold workers, but not against each other, because none of them could then leave. */
  private Usage withQueued(Worker worker, Usage usage) {
    if (worker.waiter == null) {
      return usage.holding(usage.total() + queued, usage.own());
    }
    int self = worker.waiter.worker != null && worker.waiter.worker.phase == Phase.QUEUED ? 1 : 0;
    return usage.withMoreWaiting(queued - self, worker.share.service.queued - self);
  }

  /**
   * A call on another thread may be background work, or one that a request waits for. Either way, calls hold no more workers
   * than the server has busy.
   */
  private Usage capped(Worker worker, Usage usage) {
    int busy = isBusy ? worker.share.tally.owner.busyWorkers(this) : -1;
    return busy < 0 ? usage : usage.atMost(Math.max(Math.min(busy, size.workers()) - 1, 0));
  }

  /** Makes a change, and decides the waiting calls in order before a new call can ask. They continue outside the lock. */
  private void update(Runnable change) {
    List<Worker> decided;
    synchronized (this) {
      change.run();
      decided = decideWaiting();
    }
    resume(decided);
  }

  private static void resume(List<Worker> decided) {
    if (!decided.isEmpty()) {
      decided.forEach(waiter -> waiter.decided.complete(null));
    }
  }

  private List<Worker> decideWaiting() {
    if (waiting.isEmpty()) {
      return List.of();
    }
    List<Worker> decided = new ArrayList<>();
    Set<PoolShare> full = new HashSet<>();
    for (Worker waiter : waiting) {
      if (waiter.phase == Phase.WAITING && !full.contains(waiter.share)) {
        move(waiter, decide(waiter));
        if (waiter.phase == Phase.WAITING) {
          full.add(waiter.share);
        } else {
          decided.add(waiter);
          decideRestOfRequest(waiter, decided);
        }
      }
    }
    decided.forEach(waiting::remove);
    return decided;
  }

  private static boolean hasRestOfRequest(Worker worker) {
    return worker.phase == Phase.IN_FLIGHT && worker.share.scopes.hasWaitingCall(worker.request);
  }

  /** A request that has got a worker does not wait behind others. */
  private void decideRestOfRequest(Worker first, List<Worker> decided) {
    for (Iterator<Worker> rest = waiting.iterator(); hasRestOfRequest(first) && rest.hasNext(); ) {
      Worker waiter = rest.next();
      if (waiter.request == first.request && waiter.share == first.share && waiter.phase == Phase.WAITING) {
        move(waiter, decide(waiter));
        if (waiter.phase == Phase.WAITING) {
          return;
        }
        decided.add(waiter);
      }
    }
  }

  private Phase decide(Worker worker) {
    PoolShare share = worker.share;
    if (!isBusy && !share.hasServicePool()) {
      return Phase.IN_FLIGHT;
    }
    Usage others = withQueued(worker, otherRequests(worker));
    Usage usage = capped(worker, others);
    long now = now();
    if (worker.mayWait && share.tally.owner.expectsLimits() && share.reserve.awaitsAgent(now, usage)) {
      return defer(worker, now, share.reserve.waitUntil());
    }
    Mode mode = share.tally.mode();
    if (mode == Mode.OFF) {
      return Phase.IN_FLIGHT;
    }
    ServicePool connections = share.service.connections;
    Admission pooled = share.hasServicePool() ? connections.admit(share.pooled, now, held(share), others) : Admission.ALLOW;
    boolean needsWorker = pooled == Admission.ALLOW || pooled == Admission.WAIT && !worker.mayWait;
    Admission admission = needsWorker ? share.reserve.admit(share.endpoint, now, usage, roleOf(worker)) : pooled;
    if (admission == Admission.REJECT && mode == Mode.SHADOW) {
      share.wouldReject.incrementAndGet();
    } else if (admission == Admission.REJECT) {
      return Phase.REJECTED;
    } else if (admission == Admission.WAIT && mode == Mode.ENFORCE && worker.mayWait) {
      return defer(worker, now, needsWorker ? share.reserve.waitUntil() : connections.waitUntil());
    }
    return Phase.IN_FLIGHT;
  }

  private Role roleOf(Worker worker) {
    boolean isJob = !size.isKnown() || worker.waiter != null && worker.waiter.service.isJob();
    return isJob ? Role.JOB : size.isOfServer() ? Role.SERVER : Role.UNKNOWN;
  }

  /** The service's own pool counts calls, because each holds a connection. */
  private Connections held(PoolShare share) {
    Usage calls = usage(share);
    return new Connections(calls.own(), calls.endpoint());
  }

  private Phase defer(Worker worker, long now, long due) {
    if (worker.waiter != null) {
      worker.wouldWait = true;
      return Phase.REJECTED;
    }
    setTimer(worker.share, now, due);
    return Phase.WAITING;
  }

  private void setTimer(PoolShare share, long now, long due) {
    if (due < share.timerDue) {
      share.timerDue = due;
      CompletableFuture.delayedExecutor(due - now, TimeUnit.NANOSECONDS, Runnable::run)
          .execute(() -> update(() -> share.timerDue = share.timerDue == due ? Long.MAX_VALUE : share.timerDue));
    }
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
      count(worker, 1, 0);
      freeSlot(worker);
    }
  }

  private void freeSlot(Worker worker) {
    if (worker.request != null) {
      scopedSlots.withdraw(worker);
    }
    slots.free(worker.slot);
    worker.slot = Slots.NONE;
  }

  private void move(Worker worker, Phase next) {
    boolean wasActive = worker.isActive();
    int held = worker.held();
    int waiters = (next == Phase.WAITING ? 1 : 0) - (worker.phase == Phase.WAITING ? 1 : 0);
    int joined = (next == Phase.QUEUED ? 1 : 0) - (worker.phase == Phase.QUEUED ? 1 : 0);
    queued += joined;
    worker.share.service.queued += joined;
    worker.phase = next;
    count(worker, worker.held() - held, waiters);
    Worker outer = worker.outer;
    if (outer != null && worker.isActive() != wasActive) {
      int outerHeld = outer.held();
      outer.innerCalls += wasActive ? -1 : 1;
      count(outer, outer.held() - outerHeld, 0);
    }
  }

  private void count(Worker worker, int calls, int waiters) {
    PoolShare share = worker.share;
    if (worker.request != null && (calls != 0 || waiters != 0)) {
      scopes.count(worker.request, calls, waiters);
      share.service.scopes.count(worker.request, calls, waiters);
      share.scopes.count(worker.request, calls, waiters);
    }
    undecided += waiters;
    share.service.waiting += waiters;
    share.counted += calls;
    share.service.counted += calls;
    counted += calls;
    if (isBusy != (size.workers() > 1 && counted + queued + slots.count >= size.workers() / 2)) {
      isBusy = !isBusy;
    }
  }

  private static long now() {
    return System.nanoTime() - START;
  }
}
