package breakerd;

import breakerd.Outcome.Result;
import breakerd.Protocol.Decision;
import breakerd.Protocol.Terms;
import java.util.concurrent.atomic.AtomicLong;

/** The decision for one service, and what has happened since the last batch. */
final class Tally implements Grant.Ledger {
  /** Calls of a batch that are timed, and durations in one line. */
  private static final int TIMED_MAX = 32;

  private static final long MILLISECOND = 1_000_000;

  volatile Decision decision;

  /** The last known timeout, which still applies without an agent. */
  volatile long timeoutNanos;

  private final String name;
  private final Outbox outbox;
  private final AtomicLong allowed = new AtomicLong();
  private boolean isListed;

  /** The decision may not show the result of a probe yet. */
  private boolean hasEndedPermit;

  private long credit;
  private long rejected;
  private long fallbacks;
  private long answered;
  private long inFlight;

  // The last timed success.
  private long lastTook = Long.MAX_VALUE;
  private long lastEnded;

  // The current run of successes.
  private String ticket = "";
  private long successes;
  private int timed;
  private final StringBuilder durations = new StringBuilder();

  private final StreamHistory streams = new StreamHistory();

  Tally(String name, Outbox outbox) {
    this.name = name;
    this.outbox = outbox;
  }

  @Override
  public String name() {
    return name;
  }

  /** Counts a call that needs no permit. Reading the clock costs more than the rest, so only a sample is timed. */
  Grant allow(Terms terms, boolean timesAll) {
    long calls = allowed.incrementAndGet();
    if (calls == 1) {
      list();
    }
    return new Grant(this, terms, calls <= TIMED_MAX || timesAll ? System.nanoTime() : 0, 0);
  }

  /** Returns whether a call is within the share, or must ask the agent although the share is zero. */
  synchronized boolean selects(long share) {
    boolean mustAsk = share == 0 && hasEndedPermit;
    hasEndedPermit = false;
    credit = credit % Protocol.ALL_CALLS + share;
    return credit >= Protocol.ALL_CALLS || mustAsk;
  }

  synchronized void countRejection() {
    rejected++;
    list();
  }

  synchronized void countFallback(boolean hasAnswered) {
    fallbacks++;
    answered += hasAnswered ? 1 : 0;
    list();
  }

  @Override
  public synchronized void addInFlight(int calls) {
    inFlight += calls;
    list();
  }

  /** Repeats the count of calls in flight. They age only while the agent knows that this process runs. */
  synchronized void confirmInFlight() {
    if (inFlight > 0) {
      list();
    }
  }

  @Override
  public boolean isCurrent(Terms terms) {
    Decision current = decision;
    if (current == null || !terms.isPermit()) {
      return current == null || current.terms().ticket().equals(terms.ticket());
    }
    return !current.rejection().state().equals("forced_open");
  }

  @Override
  public boolean isRecovering() {
    Decision current = decision;
    String state = current == null ? "" : current.rejection().state();
    return state.equals("half_open") || state.equals("ramping");
  }

  @Override
  public StreamHistory streams() {
    return streams;
  }

  @Override
  public synchronized void report(Terms terms, Outcome outcome, long tookNanos) {
    if (!isListed) {
      list();
    }
    hasEndedPermit |= terms.isPermit();
    inFlight -= terms.isPermit() ? 0 : 1;
    Result result = outcome.result();
    if (result == Result.FAILURE || terms.isPermit() && result == Result.SUCCESS) {
      streams.forgetHang();
    }
    if (result == Result.SUCCESS && tookNanos != 0) {
      lastTook = tookNanos;
      lastEnded = System.nanoTime();
    }
    if (result == Result.SUCCESS && !terms.isPermit()) {
      succeeded(terms.ticket(), tookNanos);
      return;
    }
    // Outcomes keep their order, because consecutive failures matter.
    endRun();
    Outcome reported = result == Result.ABANDONED && isHedged(tookNanos) ? Outcome.CANCELLED : outcome;
    outbox.append(new Outbox.Entry(name, reported, 1, Protocol.report(name, terms.ticket(), reported, tookNanos)),
        terms.isPermit());
    if (terms.isPermit() || outcome.isFailure() || result == Result.ABANDONED) {
      outbox.sendNow();
    }
  }

  /** Ends the batch, and returns the line with its counts. */
  synchronized String drain() {
    endRun();
    long calls = allowed.getAndSet(0);
    inFlight += calls;
    final String line = Protocol.line("used", name, calls, rejected, Math.max(inFlight, 0), fallbacks, answered);
    rejected = 0;
    fallbacks = 0;
    answered = 0;
    isListed = false;
    return line;
  }

  private synchronized void list() {
    if (!isListed) {
      isListed = true;
      outbox.enlist(this);
    }
  }

  /** Whether a call was dropped right after its start, or right after a later call was answered, which excuses one. */
  private boolean isHedged(long tookNanos) {
    if (tookNanos < 5 * MILLISECOND) {
      return true;
    }
    boolean isLoser = System.nanoTime() - lastEnded < MILLISECOND && lastTook < tookNanos;
    lastTook = Long.MAX_VALUE;
    return isLoser;
  }

  private void succeeded(String of, long tookNanos) {
    if (!of.equals(ticket) || tookNanos != 0 && timed == TIMED_MAX) {
      endRun();
      ticket = of;
    }
    successes++;
    if (tookNanos != 0) {
      durations.append(timed++ == 0 ? "" : ",").append(tookNanos / 1000);
    }
  }

  private void endRun() {
    if (successes > 0) {
      String line = Protocol.line("succeeded", name, ticket, successes, durations);
      outbox.append(new Outbox.Entry(name, Outcome.SUCCESS, successes, line), false);
    }
    successes = 0;
    timed = 0;
    durations.setLength(0);
  }
}
