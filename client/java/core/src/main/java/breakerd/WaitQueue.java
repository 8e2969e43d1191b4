package breakerd;

import breakerd.Attempt.Allowed;
import breakerd.Attempt.Refused;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The calls to one name that wait in order. Only the first one repeats its attempt. */
final class WaitQueue {
  private static final long TICK_NANOS = 200_000_000;
  private static final int TICKS_PER_REPORT = 5;

  /** An allowed call resumes before the next one attempts, unless that takes longer than this. */
  private static final long HANDOVER_NANOS = 50_000_000;

  private final WaitQueues.Key key;
  private final WaitQueues owner;
  private final Set<Waiter> waiters = new LinkedHashSet<>();

  /** The calls that use the queue, including those in their first attempt. */
  private final AtomicInteger unfinished = new AtomicInteger();

  private Refused latest;

  /** Null while the queue is empty. Its identity tells a timer whether the queue has been empty meanwhile. */
  private volatile WaitPace pace;

  /** The head, while its attempt is unanswered. */
  private Waiter attempting;

  private long waitMicros;
  private boolean hasArrivals;
  private boolean isRetired;
  private long ticks;
  private int reportedCalls;
  private long rejected;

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

  void admit(Waiter waiter) {
    if (pace != null && join(waiter, null)) {
      return;
    }
    CompletableFuture<Attempt> first = owner.attempt(waiter);
    if (first.isDone() && !first.isCompletedExceptionally() && first.join() instanceof Allowed allowed) {
      waiter.result.complete(allowed.grant());
      return;
    }
    first.whenComplete((attempt, error) -> {
      if (attempt instanceof Refused refused) {
        join(waiter, refused);
      } else {
        waiter.finish(attempt instanceof Allowed allowed ? allowed.grant() : null, error);
      }
    });
  }

  /** Returns false if the call has made no attempt, and the queue has become empty. */
  private boolean join(Waiter waiter, Refused refused) {
    waiter.permit.prepareToWait();
    synchronized (this) {
      if (refused != null) {
        latest = refused;
      } else if (waiters.isEmpty()) {
        return false;
      }
      if (owner.isClosed || waiter.remainingNanos() <= 0 || !owner.places.tryAcquire()) {
        reject(waiter);
        return true;
      }
      waiters.add(waiter);
      waiter.worker = waiter.pool.enqueue(owner.shareOf(waiter), waiter.enclosing);
      waiter.expiry = schedule(() -> expire(waiter), waiter.remainingNanos());
      if (pace == null) {
        WaitPace started = new WaitPace(System.nanoTime());
        pace = started;
        schedule(() -> poll(started), started.pauseAfter(latest, System.nanoTime()));
      }
    }
    waiter.result.whenComplete((grant, error) -> leave(waiter));
    owner.warnIfCrowded(waiter.pool);
    return true;
  }

  private synchronized boolean leave(Waiter waiter) {
    if (!waiters.remove(waiter)) {
      return false;
    }
    pace = waiters.isEmpty() ? null : pace;
    owner.places.release();
    waiter.expiry.cancel(false);
    waiter.pool.leave(waiter.worker, Outcome.Result.CANCELLED, 0);
    return true;
  }

  private void poll(WaitPace current) {
    Waiter head;
    synchronized (this) {
      if (pace != current) {
        return;
      }
      head = waiters.iterator().next();
      attempting = head;
    }
    owner.attempt(head).whenComplete((attempt, error) -> follow(current, head, attempt, error));
  }

  private synchronized void follow(WaitPace current, Waiter head, Attempt attempt, Throwable error) {
    attempting = attempting == head ? null : attempting;
    long now = System.nanoTime();
    if (attempt instanceof Refused refused) {
      latest = refused;
      if (head.remainingNanos() <= 0) {
        expire(head);
      }
      schedule(() -> poll(current), current.pauseAfter(refused, now));
      return;
    }
    Allowed allowed = (Allowed) attempt;
    long due = now + (allowed == null ? 0 : current.pauseAfter(allowed, now));
    if (leave(head)) {
      head.finish(allowed == null ? null : allowed.grant(), error);
    } else {
      if (allowed != null) {
        allowed.grant().settle(Grant.Ended.UNUSED);
      }
      head.resumed.complete(null);
    }
    head.resumed.completeOnTimeout(null, HANDOVER_NANOS, TimeUnit.NANOSECONDS)
        .thenRun(() -> schedule(() -> poll(current), due - System.nanoTime()));
  }

  /** An unanswered attempt may still bring a permit, so its answer ends the call. */
  private synchronized void expire(Waiter waiter) {
    if (waiter != attempting && leave(waiter)) {
      reject(waiter);
    }
  }

  synchronized void rejectAll() {
    attempting = null;
    List.copyOf(waiters).forEach(this::expire);
  }

  private void reject(Waiter waiter) {
    if (!waiter.isCounted && !waiter.result.isDone()) {
      switch (latest.source()) {
        case AGENT -> rejected++;
        case RESERVE -> owner.poolReports.noteRejection(owner.shareOf(waiter));
        case CLIENT, OLDER_AGENT -> owner.tallies.of(waiter.service).countRejection();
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
    if (waitMicros > 0 && owner.send(Protocol.line("waiting", key.service(), waitMicros, waiters.size(), rejected))) {
      reportedCalls = waiters.size();
      rejected = 0;
    }
  }

  private static Future<?> schedule(Runnable task, long nanos) {
    return WaitQueues.SCHEDULER.schedule(task, nanos, TimeUnit.NANOSECONDS);
  }
}
