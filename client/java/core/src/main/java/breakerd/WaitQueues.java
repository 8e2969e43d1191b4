package breakerd;

import breakerd.internal.base.Futures;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.stream.Stream;

/** The waiting calls of one client, as agent/docs/internals/lines.md specifies them. */
final class WaitQueues {
  static final int CALLS_MAX = 100_000;

  final Tallies tallies;
  final PoolReports poolReports;
  final Semaphore places = new Semaphore(CALLS_MAX);
  volatile boolean isClosed;

  private final Function<Waiter, CompletableFuture<Attempt>> attempts;
  private final Map<Key, WaitQueue> queues = new ConcurrentHashMap<>();
  private final AtomicBoolean hasWarned = new AtomicBoolean();

  /** Whether an agent is connected. */
  private boolean takesReports;

  record Key(String service, boolean isJob) {}

  WaitQueues(Tallies tallies, PoolReports poolReports, Function<Waiter, CompletableFuture<Attempt>> attempts) {
    this.tallies = tallies;
    this.poolReports = poolReports;
    this.attempts = attempts;
  }

  void admit(Waiter waiter) {
    waiter.pool = tallies.pool(waiter.service.isAsynchronous || !waiter.holdsThread);
    Key key = new Key(waiter.service.name, waiter.service.isJob());
    WaitQueue queue;
    do {
      queue = queues.computeIfAbsent(key, absent -> new WaitQueue(key, this));
    } while (!queue.register(waiter));
    queue.admit(waiter);
  }

  CompletableFuture<Attempt> attempt(Waiter waiter) {
    return Futures.start(() -> attempts.apply(waiter)).toCompletableFuture();
  }

  PoolShare shareOf(Waiter waiter) {
    return tallies.of(waiter.service).shareOf(waiter.pool);
  }

  boolean hasCalls() {
    return places.availablePermits() < CALLS_MAX;
  }

  boolean hasCallsTo(String service) {
    return Stream.of(false, true).map(isJob -> queues.get(new Key(service, isJob)))
        .anyMatch(queue -> queue != null && queue.hasWaiters());
  }

  void remove(Key key) {
    queues.remove(key);
  }

  void warnIfCrowded(Pool pool) {
    int workers = pool.size.workers();
    int held = pool.size.isKnown() && !hasWarned.get() ? Math.min(pool.heldWithQueued(), workers) : 0;
    if (4 * held > 3 * workers && !hasWarned.getAndSet(true)) {
      System.getLogger("breakerd").log(Level.WARNING, "running and waiting calls hold " + held + " of "
          + workers + " workers; if this process serves requests, shorten `wait`");
    }
  }

  void noteHeartbeat() {
    synchronized (this) {
      if (takesReports) {
        return;
      }
      takesReports = true;
    }
    queues.values().forEach(WaitQueue::report);
  }

  synchronized void noteDisconnect() {
    takesReports = false;
  }

  /** Returns false if no agent takes the report. */
  synchronized boolean send(String report) {
    if (takesReports) {
      tallies.outbox.ask(report);
    }
    return takesReports;
  }

  void flush() {
    queues.values().forEach(WaitQueue::reportChanges);
  }

  void close() {
    isClosed = true;
    queues.values().forEach(WaitQueue::rejectAll);
  }
}
