package breakerd;

import breakerd.internal.base.ServiceNames;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Warning;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Delivers events, so that a listener affects neither a call nor the connection. */
final class Listeners {
  /** One change of every service. A listener that is further behind loses the oldest. */
  private static final int QUEUED_MAX = ServiceNames.SERVICES_MAX;

  private static final ThreadLocal<Boolean> IS_DELIVERING = ThreadLocal.withInitial(() -> false);

  private final List<Entry> entries = new CopyOnWriteArrayList<>();
  private final Warning failure = new Warning();
  private final Supplier<Executor> queues;

  private record Entry(Consumer<? super BreakerEvent> listener, Executor queue) {}

  Listeners(Supplier<Executor> queues) {
    this.queues = queues;
  }

  static Listeners withThreads() {
    return new Listeners(() -> Threads.withCurrentClassLoader(
        Threads.pool("breakerd-events", 1, QUEUED_MAX, new ThreadPoolExecutor.DiscardOldestPolicy())));
  }

  BreakerClient.Registration add(Consumer<? super BreakerEvent> listener) {
    Entry entry = new Entry(listener, queues.get());
    entries.add(entry);
    return () -> entries.removeIf(other -> other == entry);
  }

  boolean isEmpty() {
    return entries.isEmpty();
  }

  void clear() {
    entries.clear();
  }

  void changed(String service, State from, State to) {
    entries.forEach(entry -> entry.queue().execute(() -> deliver(entry, new BreakerEvent.StateChanged(service, from, to))));
  }

  /** The rejection of a listener's own call is no event, because that would never end. */
  void rejected(String service, RejectedException rejection) {
    if (!isEmpty() && !IS_DELIVERING.get()) {
      entries.forEach(entry -> deliver(entry, new BreakerEvent.Rejected(service, rejection)));
    }
  }

  private void deliver(Entry entry, BreakerEvent event) {
    if (!entries.contains(entry)) {
      return;
    }
    boolean before = IS_DELIVERING.get();
    IS_DELIVERING.set(true);
    try {
      EnclosingGuards.within(null, () -> {
        entry.listener().accept(event);
        return null;
      });
    } catch (Throwable error) {
      failure.log("a breakerd listener threw " + error);
    } finally {
      IS_DELIVERING.set(before);
    }
  }
}
