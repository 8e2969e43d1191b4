package breakerd;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** The instances of one service that are in use. Its owner provides the lock and the time. */
final class InstanceTable {
  static final int INSTANCES_MAX = 10_000;

  private static final int CACHED_LENGTH_MAX = 2048;
  private static final long IDLE_NANOS = TimeUnit.MINUTES.toNanos(2);
  private static final long SWEEP_NANOS = TimeUnit.SECONDS.toNanos(10);

  private final String service;
  private final Map<String, Instance> byName = new HashMap<>();
  private final Map<String, Instance> byEntry = new HashMap<>();
  private long swept;

  InstanceTable(String service, long now) {
    this.service = service;
    swept = now;
  }

  /** Returns the instance of a list's entry. A full table does not keep a new one. */
  Instance of(String entry, long now) {
    if (now - swept >= SWEEP_NANOS) {
      swept = now;
      byName.values().removeIf(known -> known.inFlight == 0 && now - known.lastUsed >= IDLE_NANOS);
      byEntry.values().removeIf(known -> !byName.containsKey(known.name));
    }
    Instance instance = byEntry.get(entry);
    if (instance == null) {
      instance = add(String.valueOf(entry));
    }
    instance.lastUsed = now;
    return instance;
  }

  private Instance add(String entry) {
    Instance instance = byName.computeIfAbsent(Instance.nameOf(entry), name -> new Instance(service, name));
    if (byName.size() > INSTANCES_MAX) {
      byName.remove(instance.name);
    } else if (entry.length() <= CACHED_LENGTH_MAX) {
      // Many entries can have one name, as signed URLs do.
      if (byEntry.size() >= INSTANCES_MAX) {
        byEntry.clear();
      }
      byEntry.put(entry, instance);
    }
    return instance;
  }
}
