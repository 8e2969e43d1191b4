package breakerd.internal.choose;

import breakerd.internal.base.Outbox;
import breakerd.internal.base.Wire;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Tells the agent which instances the host names of one service have. */
public final class LookupReports {
  private static final int ADDRESSES_PER_LINE = 64;
  private static final int NAMES_MAX = 256;
  private static final long REPEATED_AFTER_NANOS = TimeUnit.SECONDS.toNanos(5);

  private final String service;
  private final Outbox outbox;

  /** The latest reported answer for each name. */
  private final Map<String, Answer> recent = new HashMap<>();

  private record Answer(Set<String> instances, long reported) {}

  public LookupReports(String service, Outbox outbox) {
    this.service = service;
    this.outbox = outbox;
  }

  /** Reports the answer for a host name and port. An unchanged one is left out for some seconds, whatever its order. */
  public synchronized void report(String name, List<String> instances, long now) {
    recent.values().removeIf(answer -> now - answer.reported() >= REPEATED_AFTER_NANOS);
    Answer answer = new Answer(Set.copyOf(instances), now);
    Answer known = recent.get(name);
    if (known == null ? recent.size() >= NAMES_MAX : known.instances().equals(answer.instances())) {
      return;
    }
    StringBuilder lines = new StringBuilder();
    for (int from = 0; from < instances.size(); from += ADDRESSES_PER_LINE) {
      List<String> part = instances.subList(from, Math.min(from + ADDRESSES_PER_LINE, instances.size()));
      lines.append(Wire.line("lookup", service, name, from == 0 ? 0 : 1, String.join(",", part)));
    }
    if (outbox.appendLookup(lines.toString())) {
      recent.put(name, answer);
    }
  }
}
