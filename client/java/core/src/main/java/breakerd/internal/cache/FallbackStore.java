package breakerd.internal.cache;

import breakerd.internal.base.Line;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** One service's fallback rule and cached results. Both outlive the connection to the agent. */
public final class FallbackStore {
  /** The defaults of all libraries. */
  private static final long ENTRIES = 1_000;

  private static final long BYTES = 16 << 20;
  private static final int INVALIDATIONS_MAX = 1_024;

  /** By the hash of the key. */
  private final Map<Integer, Long> invalidatedAt = new HashMap<>();

  /** Stands in for the times that have been dropped. */
  private long forgottenAt = System.nanoTime();

  private final Map<Object, Entry> entries = new LinkedHashMap<>(16, 0.75f, true);
  private long bytes;
  private volatile Rule rule = new Rule("off", 0, 0, 0, "", List.of());

  // What the application's calls offer.
  private volatile boolean hasKeys;
  private volatile boolean hasFunction;
  private volatile boolean hasWarned;

  /**
   * A policy's {@code fallback}. Zero selects a limit's default. {@code listed} has the names in the policy's
   * {@code exceptions}, and after a {@code !} those in its {@code ignore}.
   */
  public record Rule(String strategy, long ageMaxNanos, long entriesMax, long bytesMax, String json, List<String> listed) {
    public static Rule of(Line line) {
      return new Rule(line.text(2), TimeUnit.MICROSECONDS.toNanos(line.number(3)), line.number(4), line.number(5), line.text(6),
          List.of(line.text(7).split(",")));
    }

    public Rule {
      entriesMax = entriesMax > 0 ? entriesMax : ENTRIES;
      bytesMax = bytesMax > 0 ? bytesMax : BYTES;
    }

    public boolean caches() {
      return strategy.equals("cached_response");
    }

    public boolean hasDefault() {
      return strategy.equals("default_value");
    }
  }

  /** A cached result, its estimated size, and when it was stored. */
  public record Entry(Object value, long bytes, long stored) {}

  public Rule rule() {
    return rule;
  }

  public synchronized void follow(Rule next) {
    hasWarned &= next.strategy().equals(rule.strategy());
    rule = next;
    evict();
  }

  public void noteKey() {
    if (!hasKeys) {
      hasKeys = true;
    }
  }

  public void noteFunction() {
    if (!hasFunction) {
      hasFunction = true;
    }
  }

  /** Returns whether the application's calls follow the rule. */
  public boolean isUsed() {
    Rule current = rule;
    return current.caches() || current.hasDefault() ? hasKeys : hasFunction && current.strategy().equals("degraded_function");
  }

  /** Returns true once for a strategy that the calls cannot follow. */
  public synchronized boolean needsWarning() {
    boolean isDue = !hasWarned && !isUsed() && !rule.strategy().equals("off");
    hasWarned |= isDue;
    return isDue;
  }

  /** Does nothing if the key was invalidated since the call began. */
  public synchronized void put(Object key, Entry entry, long began) {
    if (began - invalidatedAt.getOrDefault(key.hashCode(), forgottenAt) < 0) {
      return;
    }
    remove(key);
    if (entry.bytes() <= rule.bytesMax()) {
      entries.put(key, entry);
      bytes += entry.bytes();
      evict();
    }
  }

  /** Removes the key's result, and keeps the calls in flight from restoring it. */
  public synchronized void invalidate(Object key) {
    remove(key);
    invalidatedAt.put(key.hashCode(), System.nanoTime());
    if (invalidatedAt.size() > INVALIDATIONS_MAX) {
      forgottenAt = System.nanoTime();
      invalidatedAt.clear();
    }
  }

  /** Returns null unless the key has a recent result. */
  public synchronized Entry find(Object key, long now) {
    Entry entry = entries.get(key);
    if (entry != null && now - entry.stored() > rule.ageMaxNanos()) {
      remove(key);
      return null;
    }
    return entry;
  }

  public synchronized void remove(Object key) {
    Entry removed = entries.remove(key);
    bytes -= removed == null ? 0 : removed.bytes();
  }

  private void evict() {
    while (entries.size() > (rule.caches() ? rule.entriesMax() : 0) || bytes > rule.bytesMax()) {
      remove(entries.keySet().iterator().next());
    }
  }
}
