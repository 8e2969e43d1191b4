package breakerd;

import breakerd.Protocol.Mode;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.ServiceNames;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.Server;
import java.lang.ref.WeakReference;
import java.util.Collection;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;

/** The services of one client, and what they share. */
final class Tallies {
  final Outbox outbox = new Outbox();
  final Listeners listeners = Listeners.withThreads();

  /** Null if it is off. */
  final LocalBreaker localBreaker;

  /** Why calls do not wait for the agent. Null if they do. */
  volatile String problem;

  private final Map<String, Tally> byName = new ConcurrentHashMap<>();
  private final boolean isSizeExplicit;
  private volatile Server server = Server.UNKNOWN;

  /** An entry lasts as long as one of the service's names. */
  private final Map<ServiceShare.Key, WeakReference<ServiceShare>> services = new WeakHashMap<>();

  /** The sizes of the services' own pools. */
  private final Map<String, Integer> connections = new ConcurrentHashMap<>();

  // The pools of the calls that hold a platform thread, and of all others.
  private volatile Pool threads;
  private final Pool tasks;

  Tallies(LocalBreaker localBreaker, PoolSize explicit) {
    this.localBreaker = localBreaker;
    isSizeExplicit = explicit != PoolSize.UNKNOWN;
    threads = Pool.of(explicit);
    tasks = isSizeExplicit ? threads : Pool.of(PoolSize.DEFAULT);
  }

  void useServer(Server detected) {
    if (!isSizeExplicit && detected.size() != PoolSize.UNKNOWN) {
      server = detected;
      threads = Pool.of(detected.size());
    }
  }

  /** Returns how many of a pool's workers serve a request, or a negative number if that is unknown. */
  int busyWorkers(Pool pool) {
    return pool == threads ? server.busy().getAsInt() : -1;
  }

  boolean expectsLimits() {
    return problem == null;
  }

  synchronized ServiceShare serviceShare(Pool pool, String name) {
    ServiceShare.Key key = new ServiceShare.Key(pool, Reserve.serviceOf(name));
    WeakReference<ServiceShare> known = services.get(key);
    ServiceShare share = known == null ? null : known.get();
    if (share == null) {
      share = new ServiceShare(key);
      share.connections.size = connections.getOrDefault(key.service(), 0);
      // A replaced value would keep its old key, and vanish with it.
      services.remove(key);
      services.put(key, new WeakReference<>(share));
    }
    return share;
  }

  synchronized void useServicePool(String service, int size) {
    if (connections.size() >= ServiceNames.SERVICES_MAX && !connections.containsKey(service)) {
      throw new IllegalStateException("at most " + ServiceNames.SERVICES_MAX + " services can have a pool");
    }
    connections.put(service, size);
    serviceShare(threads, service).connections.size = size;
    serviceShare(tasks, service).connections.size = size;
  }

  /** Returns whether this is a virtual thread for which no worker of a known pool may be waiting. */
  boolean isOnFreeVirtualThread() {
    return Thread.currentThread().isVirtual() && !threads.size.isKnown();
  }

  Pool pool(boolean isAsynchronous) {
    return isAsynchronous || Thread.currentThread().isVirtual() ? tasks : threads;
  }

  /** Returns the mode of a service for which no agent has sent one. */
  Mode defaultMode(String name) {
    boolean isWanted = isSizeExplicit || localBreaker != null || connections.containsKey(Reserve.serviceOf(name));
    return isWanted ? Mode.ENFORCE : Mode.OFF;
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
    if (byName.size() >= ServiceNames.SERVICES_MAX && !byName.containsKey(name)) {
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
