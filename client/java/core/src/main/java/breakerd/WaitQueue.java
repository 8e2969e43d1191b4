package breakerd;

import breakerd.Attempt.Allowed;
import breakerd.Attempt.Refused;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Wire;
import breakerd.internal.call.Ended;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The calls to one name that wait in order. Only the first one of each lane repeats its attempt. */
final class WaitQueue {
  private static final long TICK_NANOS = 200_000_000;
  private static final int TICKS_PER_REPORT = 5;

  /** An allowed call resumes before the next one attempts, unless that takes longer than this. */
  private static final long HANDOVER_NANOS = 50_000_000;

  private final WaitQueues.Key key;
  private final WaitQueues owner;
  private final Map<Waiter, Lane> waiters = new LinkedHashMap<>();

  /** The lanes that have calls, by their slot. */
  private final Map<HeldSlot, Lane> lanes = new HashMap<>();

  /** The calls whose first attempt is unanswered. */
  private final Set<Waiter> arriving = new HashSet<>();

  /** The calls that use the queue, including those in their first attempt. */
  private final AtomicInteger unfinished = new AtomicInteger();

  private Refused latest;
  private volatile boolean hasWaiters;
  private long waitMicros;
  private boolean hasArrivals;
  private boolean isRetired;
  private long ticks;
  private int reportedCalls;
  private long rejected;

  /** Inner calls that may borrow a slot have their own lane, because the calls ahead of them could be waiting for that slot. */
  private static final class Lane {
    /** Null for all other calls. */
    final HeldSlot slot;

    /** Once it is empty, the lane is not used again. */
    final Set<Waiter> calls = new LinkedHashSet<>();

    final WaitPace pace = new WaitPace(System.nanoTime());

    /** The head, while its attempt is unanswered. */
    Waiter attempting;

    Lane(HeldSlot slot) {
      this.slot = slot;
    }
  }

  WaitQueue(WaitQueues.Key key, WaitQueues owner) {
    this.key = key;
    this.owner = owner;
  }

  /** Notes the arrival of a call. Returns false if the owner has dropped this queue. */
  synchronized boolean register(Waiter waiter) {
    if (isRetired) {
      return false;
    }
    if (waitMicros == 0) {
      waitMicros = waiter.waitMicros();
      report();
      schedule(this::tick, TICK_NANOS);
    }
    hasArrivals = true;
    unfinished.incrementAndGet();
    waiter.result.whenComplete((grant, error) -> unfinished.decrementAndGet());
    return true;
  }

  boolean hasWaiters() {
    return hasWaiters;
  }

  void admit(Waiter waiter) {
    final boolean wasOpen = !owner.isClosed;
    if (hasWaiters && !waiter.isContinuing && hasLane(waiter) && join(waiter, null)) {
      return;
    }
    CompletableFuture<Attempt> first = owner.attempt(waiter);
    if (first.isDone() && !first.isCompletedExceptionally() && first.join() instanceof Allowed allowed) {
      waiter.result.complete(allowed.grant());
      return;
    }
    noteArriving(waiter, wasOpen);
    first.whenComplete((attempt, error) -> {
      if (!takeArriving(waiter)) {
        returnUnused(attempt);
      } else if (attempt instanceof Refused refused) {
        join(waiter, refused);
      } else {
        waiter.finish(attempt instanceof Allowed allowed ? allowed.grant() : null, error);
      }
    });
  }

  private synchronized void noteArriving(Waiter waiter, boolean wasOpen) {
    if (wasOpen && owner.isClosed) {
      reject(waiter);
    } else {
      arriving.add(waiter);
    }
  }

  /** Returns false if closing the client has rejected the call. */
  private synchronized boolean takeArriving(Waiter waiter) {
    return arriving.remove(waiter);
  }

  private static void returnUnused(Attempt attempt) {
    if (attempt instanceof Allowed allowed) {
      allowed.grant().settle(Ended.UNUSED);
    }
  }

  private static HeldSlot slotOf(Waiter waiter) {
    HeldSlot slot = waiter.permit.offeredSlot();
    return slot != null && slot.isLimited() ? slot : null;
  }

  private synchronized boolean hasLane(Waiter waiter) {
    return lanes.containsKey(slotOf(waiter));
  }

  /** Returns false if the call has made no attempt, and its lane has become empty. */
  private boolean join(Waiter waiter, Refused refused) {
    waiter.permit.prepareToWait();
    synchronized (this) {
      if (refused != null) {
        latest = refused;
      } else if (!hasLane(waiter)) {
        return false;
      }
      waiter.meetsPause = latest.isPause();
      if (owner.isClosed || waiter.givesUp(latest) || waiter.remainingNanos() <= 0 || !owner.places.tryAcquire()) {
        reject(waiter);
        return true;
      }
      waiter.worker = waiter.pool.enqueue(owner.shareOf(waiter), waiter.enclosing);
      waiter.expiry = schedule(() -> expire(waiter), waiter.remainingNanos());
      enterLane(waiter);
    }
    waiter.result.whenComplete((grant, error) -> leave(waiter));
    owner.warnIfCrowded(waiter.pool);
    return true;
  }

  private void enterLane(Waiter waiter) {
    Lane lane = lanes.computeIfAbsent(slotOf(waiter), Lane::new);
    if (lane.calls.isEmpty()) {
      schedule(() -> poll(lane), lane.pace.pauseAfter(latest, System.nanoTime()));
    }
    lane.calls.add(waiter);
    waiters.put(waiter, lane);
    hasWaiters = true;
  }

  private void leaveLane(Waiter waiter) {
    Lane lane = waiters.remove(waiter);
    lane.calls.remove(waiter);
    if (lane.calls.isEmpty()) {
      lanes.remove(lane.slot);
    }
  }

  private synchronized boolean leave(Waiter waiter) {
    if (!waiters.containsKey(waiter)) {
      return false;
    }
    leaveLane(waiter);
    hasWaiters = !waiters.isEmpty();
    owner.places.release();
    waiter.expiry.cancel(false);
    waiter.pool.leave(waiter.worker, Outcome.Result.CANCELLED, 0);
    return true;
  }

  private void poll(Lane current) {
    Waiter head;
    synchronized (this) {
      if (current.slot != null && current.slot.nearestKept() != current.slot) {
        // These calls have outlived their outer guard.
        List<Waiter> moved = List.copyOf(current.calls);
        moved.forEach(this::leaveLane);
        moved.forEach(this::enterLane);
      }
      if (current.calls.isEmpty()) {
        return;
      }
      head = current.calls.iterator().next();
      current.attempting = head;
    }
    owner.attempt(head).whenComplete((attempt, error) -> follow(current, head, attempt, error));
  }

  private synchronized void follow(Lane current, Waiter head, Attempt attempt, Throwable error) {
    current.attempting = null;
    long now = System.nanoTime();
    if (attempt instanceof Refused refused) {
      latest = refused;
      if (head.remainingNanos() <= 0 || head.givesUp(refused)) {
        expire(head);
      }
      // The calls behind one that gives up must not hold their workers either.
      schedule(() -> poll(current), head.givesUp(refused) ? 0 : current.pace.pauseAfter(refused, now));
      return;
    }
    Allowed allowed = (Allowed) attempt;
    long due = now + (allowed == null ? 0 : current.pace.pauseAfter(allowed, now));
    if (leave(head)) {
      head.finish(allowed == null ? null : allowed.grant(), error);
    } else {
      returnUnused(attempt);
      head.resumed.complete(null);
    }
    head.resumed.completeOnTimeout(null, HANDOVER_NANOS, TimeUnit.NANOSECONDS)
        .thenRun(() -> schedule(() -> poll(current), due - System.nanoTime()));
  }

  /** An unanswered attempt may still bring a permit, so its answer ends the call. */
  private synchronized void expire(Waiter waiter) {
    if (waiters.containsKey(waiter) && waiter != waiters.get(waiter).attempting && leave(waiter)) {
      reject(waiter);
    }
  }

  synchronized void rejectAll() {
    lanes.values().forEach(lane -> lane.attempting = null);
    List.copyOf(waiters.keySet()).forEach(this::expire);
    List<Waiter> unanswered = List.copyOf(arriving);
    arriving.clear();
    unanswered.forEach(this::reject);
  }

  private void reject(Waiter waiter) {
    if (latest == null) {
      Tally tally = owner.tallies.of(waiter.service);
      latest = new Refused(tally.reject("unconfirmed", "the client was closed before the agent answered"), Attempt.Source.CLIENT);
    }
    if (!waiter.result.isDone()) {
      switch (latest.source()) {
        case AGENT -> rejected++;
        case RESERVE, PATIENCE -> owner.poolReports.noteRejection(owner.shareOf(waiter));
        case CLIENT -> owner.tallies.of(waiter.service).countRejection();
        default -> {}
      }
    }
    waiter.finish(null, latest.cause().after(System.nanoTime() - latest.received()));
  }

  private synchronized void tick() {
    boolean isDue = ++ticks % TICKS_PER_REPORT == 0;
    isRetired = isDue && !hasArrivals && unfinished.get() == 0 && waiters.isEmpty();
    if (isDue && !isRetired) {
      hasArrivals = false;
      report();
    } else {
      reportChanges();
    }
    if (isRetired) {
      owner.remove(key);
    } else {
      schedule(this::tick, TICK_NANOS);
    }
  }

  synchronized void reportChanges() {
    if (rejected > 0 || reportedCalls != waiters.size()) {
      report();
    }
  }

  synchronized void report() {
    if (waitMicros > 0 && owner.send(Wire.line("waiting", key.service(), waitMicros, waiters.size(), rejected))) {
      reportedCalls = waiters.size();
      rejected = 0;
    }
  }

  private static Future<?> schedule(Runnable task, long nanos) {
    return Threads.SCHEDULER.schedule(task, nanos, TimeUnit.NANOSECONDS);
  }
}
