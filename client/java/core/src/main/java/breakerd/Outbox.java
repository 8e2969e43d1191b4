package breakerd;

import java.util.ArrayList;
import java.util.List;

/** Collects the next batch for the agent. */
final class Outbox {
  private static final int LINES_MAX = 16_384;
  private static final long INTERVAL_NANOS = 10_000_000;

  /** Wakes the thread that sends. */
  volatile Runnable wake = () -> {};

  private List<Tally> listed = new ArrayList<>();
  private List<String> lines = new ArrayList<>();
  private StringBuilder questions = new StringBuilder();
  private long calls;
  private long lost;
  private long began;
  private boolean isUrgent;

  synchronized void enlist(Tally tally) {
    listed.add(tally);
    if (listed.size() == 1) {
      began = System.nanoTime();
      wake.run();
    }
  }

  /** Appends the line of some calls, if there is room. A permit always has room, because the agent limits permits. */
  synchronized void append(String line, long outcomes, boolean isPermit) {
    if (lines.size() < LINES_MAX || isPermit) {
      lines.add(line);
      calls += outcomes;
    } else {
      lost += outcomes;
    }
  }

  synchronized void ask(String line) {
    questions.append(line);
    sendNow();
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

  synchronized void dropQuestions() {
    questions.setLength(0);
  }

  /** Takes all unsent lines. Outcomes come before questions, which may depend on them. */
  String take(boolean isDiscarded) {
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
    final List<String> outcomes;
    synchronized (this) {
      outcomes = lines;
      lines = new ArrayList<>();
      lost += isDiscarded ? calls : 0;
      calls = 0;
    }
    outcomes.forEach(batch::append);
    return batch.append(asked).toString();
  }
}
