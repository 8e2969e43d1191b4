package breakerd;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** One client's names that have {@link Retries} or repeatable calls. Calls to other names are not followed. */
final class RetryWatches {
  private final Map<String, RetryWatch> byName = new ConcurrentHashMap<>();

  /** Returns a name's watch, and starts it if there is none. */
  RetryWatch watch(String name) {
    if (byName.size() >= Tallies.SERVICES_MAX && !byName.containsKey(name)) {
      byName.keySet().stream().findAny().ifPresent(byName::remove);
    }
    return byName.computeIfAbsent(name, absent -> new RetryWatch());
  }

  void clear() {
    byName.replaceAll((name, watch) -> new RetryWatch());
  }

  /** Notes a call, or returns null if its name is not watched. */
  WatchedCall begin(Service service, WatchedCall outer) {
    RetryWatch watch = byName.get(service.name);
    if (watch == null) {
      return null;
    }
    return service.isSecondAttempt() ? watch.follow(service.isAsynchronous, outer, System.nanoTime())
        : watch.begin(service.isAsynchronous, outer, System.nanoTime());
  }
}
