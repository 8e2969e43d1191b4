package breakerd;

import breakerd.Protocol.Progress;
import breakerd.internal.pool.Reserve;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** The names that have answered one request, and the bound on the calls that continue it. Times are in nanoseconds. */
final class RequestHistory {
  private static final int NAMES_MAX = 256;
  private static final int LEVELS_MAX = 4;
  private static final int CALLS_MAX = 50;
  private static final long CONTINUES_NANOS = TimeUnit.SECONDS.toNanos(30);

  private final Map<Key, Answers> names = new HashMap<>();
  private volatile boolean hasEnded;

  private record Key(Agent agent, String name) {}

  private static final class Answers {
    final long first;
    long latest;

    /** The calls since the first answer. Only a name's first level counts them. */
    long calls;

    Answers(long first) {
      this.first = first;
    }
  }

  boolean hasEnded() {
    return hasEnded;
  }

  synchronized void end() {
    hasEnded = true;
    names.clear();
  }

  synchronized void recordAnswer(Service service, long now) {
    for (Key level : levelsOf(service)) {
      Answers answers = names.computeIfAbsent(level, absent -> hasEnded || names.size() >= NAMES_MAX ? null : new Answers(now));
      if (answers != null) {
        answers.latest = now;
      }
    }
  }

  /** Counts a call that begins, and returns whether it is among those that may continue the request. */
  synchronized boolean countCall(Service service) {
    Answers answers = names.get(new Key(service.agent, Reserve.serviceOf(service.name)));
    return answers != null && ++answers.calls <= CALLS_MAX;
  }

  /** Returns null if a call no longer continues the request. */
  synchronized Progress progress(Service service, long now) {
    List<Answers> known = levelsOf(service).stream().takeWhile(names::containsKey).map(names::get).toList();
    if (known.isEmpty() || now - known.getFirst().first > CONTINUES_NANOS) {
      return null;
    }
    return new Progress(known.size(), Math.max(now - known.getLast().latest, 0) / 1000);
  }

  /** Returns the ancestors from the top, and then the name itself. */
  private static List<Key> levelsOf(Service service) {
    List<Key> levels = new ArrayList<>(LEVELS_MAX);
    String name = service.name;
    for (int end = name.indexOf('/'); end >= 0 && levels.size() < LEVELS_MAX - 1; end = name.indexOf('/', end + 1)) {
      levels.add(new Key(service.agent, name.substring(0, end)));
    }
    levels.add(new Key(service.agent, name));
    return levels;
  }
}
