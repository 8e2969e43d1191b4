package breakerd;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Collects the next batch for the agent. */
final class Outbox {
  private static final int LINES_MAX = 16_384;
  private static final long INTERVAL_NANOS = 10_000_000;

  /** Wakes the thread that sends. */
  volatile Runnable wake = () -> {};

  private List<Tally> listed = new ArrayList<>();
  private List<Entry> entries = new ArrayList<>();

  /** For each service with a failure in the batch, how many entries precede its latest success. */
  private Map<String, Integer> recoveries = new HashMap<>();

  private StringBuilder questions = new StringBuilder();
  private StringBuilder holds = new StringBuilder();
  private boolean agentHoldsSlots;
  private long lost;
  private long began;
  private boolean isUrgent;

  /** The line that reports some calls. */
  record Entry(String service, Outcome outcome, long calls, String line) {
    boolean mayTrip() {
      return outcome.isFailure() || outcome.result() == Outcome.Result.ABANDONED;
    }
  }

  /** Which outcomes of a batch are counted as lost instead of being sent. */
  enum Discard {
    NONE,
    /** Failures that a success has followed. After an absence of the agent, they would trip a recovered service. */
    OUTDATED,
    ALL
  }

  synchronized void enlist(Tally tally) {
    listed.add(tally);
    if (listed.size() == 1) {
      began = System.nanoTime();
      wake.run();
    }
  }

  /** Appends the line of some calls, if there is room. A permit always has room, because the agent limits permits. */
  synchronized void append(Entry entry, boolean isPermit) {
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

  synchronized void ask(String line) {
    questions.append(line);
    sendNow();
  }

  /** Asks the agent to keep a permit's slot after its report. Returns false if it cannot. */
  synchronized boolean hold(String service, String ticket) {
    if (agentHoldsSlots) {
      holds.append(Protocol.line("hold", service, ticket));
    }
    return agentHoldsSlots;
  }

  synchronized void release(String service, String ticket) {
    if (agentHoldsSlots) {
      ask(Protocol.line("release", service, ticket));
    }
  }

  synchronized void sendNow() {
    if (!isUrgent) {
      isUrgent = true;
      wake.run();
    }
  }

  synchronized long nanosUntilDue() {
    return isUrgent ? 0 : listed.isEmpty() ? Long.MAX_VALUE : INTERVAL_NANOS - ageNanos();
  }

  synchronized long ageNanos() {
    return listed.isEmpty() ? 0 : System.nanoTime() - began;
  }

  synchronized long outcomesLost() {
    return lost;
  }

  synchronized void noteHeartbeat(long revision) {
    agentHoldsSlots = revision >= Protocol.HOLD_REVISION;
  }

  /** Drops the lines that are valid only on the lost connection. */
  synchronized void noteDisconnect() {
    questions.setLength(0);
    holds.setLength(0);
    agentHoldsSlots = false;
  }

  /** Takes all unsent lines. Holds come before outcomes, and those before questions, which may depend on them. */
  String take(Discard discard) {
    final List<Tally> tallies;
    final StringBuilder asked;
    synchronized (this) {
      tallies = listed;
      asked = questions;
      listed = new ArrayList<>();
      questions = new StringBuilder();
      isUrgent = false;
    }
    StringBuilder batch = new StringBuilder();
    tallies.forEach(tally -> batch.append(tally.drain()));
    synchronized (this) {
      batch.append(holds);
      holds = new StringBuilder();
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
