package breakerd.internal.repeat;

import breakerd.Retries;
import breakerd.internal.base.ServiceNames;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** One client's names that have {@link Retries} or repeatable calls. Calls to other names are not followed. */
public final class RetryWatches {
  private final Map<String, RetryWatch> byName = new ConcurrentHashMap<>();

  /** Returns a name's watch, and starts it if there is none. */
  public RetryWatch watch(String name) {
    if (byName.size() >= ServiceNames.SERVICES_MAX && !byName.containsKey(name)) {
      byName.keySet().stream().findAny().ifPresent(byName::remove);
    }
    return byName.computeIfAbsent(name, absent -> new RetryWatch());
  }

  public void clear() {
    byName.replaceAll((name, watch) -> new RetryWatch());
  }

  /** Returns null if the name is not watched. */
  public RetryWatch find(String name) {
    return byName.get(name);
  }
}
