package breakerd.internal.choose;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** The instances of one service that are in use. Its owner provides the lock and the time. */
public final class InstanceTable {
  static final int INSTANCES_MAX = 10_000;

  /** The first entries of a list, with which later names are compared. It bounds the cost of a choice. */
  private static final int COMPARED_MAX = 64;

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

  /** Returns the instance of a list's entry. Its position names it, if it has no name or that of an earlier entry. */
  Instance at(List<String> entries, int index, long now) {
    String entry = entries.get(index);
    Instance instance = of(entry, now);
    if (!instance.hasAbridgedEntry || !Instance.isAbridged(String.valueOf(entry), instance.name)) {
      return instance;
    }
    boolean needsPosition = instance.name.isEmpty();
    for (int earlier = 0; earlier < Math.min(index, COMPARED_MAX) && !needsPosition; earlier++) {
      String other = entries.get(earlier);
      needsPosition = !entry.equals(other) && of(other, now).name.equals(instance.name);
    }
    return needsPosition ? of("unnamed-" + (index + 1), now) : instance;
  }

  /** Returns the instance of an entry whose position is unknown. The list need not have it. */
  public Instance find(List<String> entries, String entry, long now) {
    Instance instance = of(entry, now);
    if (!instance.hasAbridgedEntry) {
      return instance;
    }
    int index = entries.indexOf(entry);
    return index < 0 ? at(List.of(entry), 0, now) : at(entries, index, now);
  }

  /** Returns the instance that has the entry's own name. A full table does not keep a new one. */
  public Instance of(String entry, long now) {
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
    instance.hasAbridgedEntry |= Instance.isAbridged(entry, instance.name);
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
