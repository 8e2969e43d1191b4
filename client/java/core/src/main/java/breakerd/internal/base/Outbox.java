package breakerd.internal.base;

import breakerd.Outcome;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Collects the next batch for the agent. */
public final class Outbox {
  private static final int LINES_MAX = 16_384;
  private static final int LOOKUPS_MAX = 256;
  private static final long INTERVAL_NANOS = 10_000_000;

  /** Wakes the thread that sends. */
  public volatile Runnable wake = () -> {};

  /** Identifies the connection from its first heartbeat. It is zero without one. */
  public volatile long choiceSession;

  private long connections = 1;
  private List<String> choices = new ArrayList<>();
  private final List<String> lookups = new ArrayList<>();
  private List<Source> listed = new ArrayList<>();
  private List<Entry> entries = new ArrayList<>();

  /** For each service with a failure in the batch, how many entries precede its latest success. */
  private Map<String, Integer> recoveries = new HashMap<>();

  private StringBuilder questions = new StringBuilder();
  private StringBuilder holds = new StringBuilder();

  private long lost;
  private long began;
  private boolean isUrgent;

  /** Holds back counts until the batch is sent. */
  public interface Source {
    /** Appends its remaining outcomes, and returns any line that must precede all outcomes. */
    String drain();
  }

  /** The line that reports some calls. */
  public record Entry(String service, Outcome outcome, long calls, String line) {
    boolean mayTrip() {
      return outcome.isFailure() || outcome.result() == Outcome.Result.ABANDONED;
    }
  }

  /** Which outcomes of a batch are counted as lost instead of being sent. */
  public enum Discard {
    NONE,
    /** Failures that a success has followed. After an absence of the agent, they would trip a recovered service. */
    OUTDATED,
    ALL
  }

  public synchronized void enlist(Source source) {
    listed.add(source);
    if (listed.size() == 1) {
      began = System.nanoTime();
      wake.run();
    }
  }

  /** Appends the line of some calls, if there is room. A permit always has room, because the agent limits permits. */
  public synchronized void append(Entry entry, boolean isPermit) {
    if (entry.outcome().result() == Outcome.Result.SUCCESS) {
      recoveries.replace(entry.service(), entries.size());
    }
    if (entries.size() >= LINES_MAX && !isPermit) {
      lost += entry.calls();
      return;
    }
    entries.add(entry);
    if (entry.mayTrip()) {
      recoveries.putIfAbsent(entry.service(), 0);
    }
  }

  /** Appends a line about an instance. Returns the session that gets it, or zero if it is dropped. */
  public synchronized long appendChoice(String line) {
    if (choiceSession == 0 || choices.size() >= LINES_MAX) {
      return 0;
    }
    choices.add(line);
    return choiceSession;
  }

  /** Appends the lines of one DNS answer. They wait for the connection. Returns false if they are dropped. */
  public synchronized boolean appendLookup(String lines) {
    if (lookups.size() >= LOOKUPS_MAX) {
      return false;
    }
    lookups.add(lines);
    if (lookups.size() == 1) {
      enlist(this::drainLookups);
    }
    return true;
  }

  private synchronized String drainLookups() {
    if (choiceSession == 0) {
      return "";
    }
    String lines = String.join("", lookups);
    lookups.clear();
    return lines;
  }

  /** Like {@link #appendChoice}, for a line that cannot wait for the batch. */
  public synchronized void sendChoice(String line) {
    if (choiceSession != 0) {
      choices.add(line);
      sendNow();
    }
  }

  public synchronized void ask(String line) {
    questions.append(line);
    sendNow();
  }

  /** Asks the agent to keep a permit's slot after its report. Returns false if none is connected. */
  public synchronized boolean hold(String service, String ticket) {
    if (choiceSession != 0) {
      holds.append(Wire.line("hold", service, ticket));
    }
    return choiceSession != 0;
  }

  public synchronized void release(String service, String ticket) {
    if (choiceSession != 0) {
      ask(Wire.line("release", service, ticket));
    }
  }

  /** Tells the agent that this process has run late by that time. */
  public synchronized void reportLag(long nanos) {
    if (choiceSession != 0) {
      ask(Wire.line("lag", nanos / 1000));
    }
  }

  public synchronized void sendNow() {
    if (!isUrgent) {
      isUrgent = true;
      wake.run();
    }
  }

  public synchronized long nanosUntilDue() {
    return isUrgent ? 0 : listed.isEmpty() ? Long.MAX_VALUE : INTERVAL_NANOS - ageNanos();
  }

  public synchronized long ageNanos() {
    return listed.isEmpty() ? 0 : System.nanoTime() - began;
  }

  public synchronized long outcomesLost() {
    return lost;
  }

  public synchronized void noteHeartbeat() {
    if (choiceSession == 0 && !lookups.isEmpty()) {
      enlist(this::drainLookups);
    }
    choiceSession = connections;
  }

  /** Drops the lines that are valid only on the lost connection. */
  public synchronized void noteDisconnect() {
    questions.setLength(0);
    holds.setLength(0);
    lookups.clear();
    choices.clear();
    choiceSession = 0;
    connections++;
  }

  /** Takes all unsent lines. Holds and choices come before outcomes, and those before questions, which may depend on them. */
  public String take(Discard discard) {
    final List<Source> sources;
    final StringBuilder asked;
    synchronized (this) {
      sources = listed;
      asked = questions;
      listed = new ArrayList<>();
      questions = new StringBuilder();
      isUrgent = false;
    }
    StringBuilder batch = new StringBuilder();
    sources.forEach(source -> batch.append(source.drain()));
    synchronized (this) {
      batch.append(holds);
      holds = new StringBuilder();
      choices.forEach(batch::append);
      choices = new ArrayList<>();
      for (int index = 0; index < entries.size(); index++) {
        Entry entry = entries.get(index);
        if (discard == Discard.ALL || discard == Discard.OUTDATED && entry.mayTrip() && index < recoveries.get(entry.service())) {
          lost += entry.calls();
        } else {
          batch.append(entry.line());
        }
      }
      entries = new ArrayList<>();
      recoveries = new HashMap<>();
    }
    return batch.append(asked).toString();
  }
}
