package breakerd;

import breakerd.Protocol.Mode;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The services of one client, and what they share. */
final class Tallies {
  static final int SERVICES_MAX = 16_384;

  final Outbox outbox = new Outbox();
  final Listeners listeners = Listeners.withThreads();

  /** Null if it is off. */
  final LocalBreaker localBreaker;

  /** Why calls do not wait for the agent. Null if they do. */
  volatile String problem;

  /** Whether the last agent was too old to send limits. */
  volatile boolean isAgentOlder;

  private final Map<String, Tally> byName = new ConcurrentHashMap<>();
  private final boolean isSizeExplicit;

  // The pools of the calls that hold a platform thread, and of all others.
  private volatile Pool threads;
  private final Pool tasks;

  Tallies(LocalBreaker localBreaker, PoolSize explicit) {
    this.localBreaker = localBreaker;
    isSizeExplicit = explicit != PoolSize.UNKNOWN;
    threads = Pool.of(explicit);
    tasks = isSizeExplicit ? threads : Pool.of(PoolSize.DEFAULT);
  }

  void useServer(PoolSize size) {
    if (!isSizeExplicit && size != PoolSize.UNKNOWN) {
      threads = Pool.of(size);
    }
  }

  Pool pool(boolean isAsynchronous) {
    return isAsynchronous || Threads.isCurrentVirtual() ? tasks : threads;
  }

  /** Returns the mode of a service for which no agent has sent one. */
  Mode defaultMode() {
    return !isAgentOlder && (isSizeExplicit || localBreaker != null) ? Mode.ENFORCE : Mode.OFF;
  }

  Tally of(Service service) {
    Tally tally = service.tally;
    if (tally == null || tally.decision == null) {
      tally = named(service.name);
      service.tally = tally;
    }
    return tally;
  }

  Tally named(String name) {
    if (byName.size() >= SERVICES_MAX && !byName.containsKey(name)) {
      byName.keySet().stream().findAny().map(byName::remove).ifPresent(Tally::forget);
    }
    return byName.computeIfAbsent(name, absent -> new Tally(name, this));
  }

  /** Returns null for a service that is not in use. */
  Tally find(String name) {
    return byName.get(name);
  }

  Collection<Tally> all() {
    return byName.values();
  }
}
