package breakerd.internal.choose;

import breakerd.Outcome;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Wire;
import breakerd.internal.outcome.OutcomeLines;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Tells the agent how the calls to one service's instances end, and which are overdue. Callers hold the given lock. */
public final class InstanceReports {
  private static final long CHECK_MILLIS = 25;
  private static final int WATCHED_MAX = 100_000;

  private final String service;
  private final Outbox outbox;
  private final WeightFeed feed;
  private final Object lock;

  /** The calls in flight that are not overdue yet, in the order of their start. */
  private final Set<Call> watched = new LinkedHashSet<>();

  private final List<Instance> succeeded = new ArrayList<>();
  private boolean isListed;
  private boolean isCheckScheduled;

  /** One call in flight to an instance. */
  public static final class Call {
    public final Instance instance;
    final long began;

    /** The session that was told that the call is overdue, or zero. */
    private long overdueIn;

    public Call(Instance instance, long began) {
      this.instance = instance;
      this.began = began;
    }
  }

  InstanceReports(String service, Outbox outbox, WeightFeed feed, Object lock) {
    this.service = service;
    this.outbox = outbox;
    this.feed = feed;
    this.lock = lock;
  }

  public void watch(Call call) {
    if (watched.size() < WATCHED_MAX) {
      watched.add(call);
    }
    scheduleCheck();
  }

  public void unwatch(Call call) {
    watched.remove(call);
  }

  public void report(Call call, Outcome outcome, long now) {
    long session = outbox.choiceSession;
    if (session == 0) {
      return;
    }
    Instance instance = call.instance;
    long tookNanos = Math.max(now - call.began, 1);
    boolean wasOverdue = call.overdueIn == session;
    // A merged line has its longest duration, so one late call would make the others look late.
    boolean isLate = wasOverdue || tookNanos >= slowNanos();
    if (outcome.result() == Outcome.Result.SUCCESS && !isLate && succeeded.size() < InstanceTable.INSTANCES_MAX) {
      if (instance.successes++ == 0) {
        succeeded.add(instance);
      }
      instance.longestNanos = Math.max(instance.longestNanos, tookNanos);
    } else {
      appendSuccesses();
      append(instance, 1, wasOverdue, outcome, tookNanos);
    }
    enlist();
  }

  /** Ends a cancelled attempt if it is overdue, as an overtaken one always is. */
  public void reportLoss(Call call, boolean wasOvertaken, long now) {
    if (wasOvertaken && call.overdueIn != outbox.choiceSession) {
      reportOverdue(call);
    }
    if (call.overdueIn == outbox.choiceSession) {
      report(call, Outcome.CANCELLED, now);
    }
  }

  public void reportSecondAttempt(boolean isLate, boolean isSaved) {
    if (outbox.appendChoice(Wire.line("repeated", service, isLate ? "late" : "failed", isSaved ? 1 : 0)) != 0) {
      enlist();
    }
  }

  void reportTest(Instance instance) {
    outbox.sendChoice(Wire.line("testing", service, instance.name));
  }

  private void enlist() {
    if (!isListed) {
      isListed = true;
      outbox.enlist(this::drain);
    }
  }

  void scheduleCheck() {
    if (!isCheckScheduled && !watched.isEmpty() && slowNanos() < Long.MAX_VALUE) {
      isCheckScheduled = true;
      Threads.SCHEDULER.schedule(this::check, CHECK_MILLIS, TimeUnit.MILLISECONDS);
    }
  }

  private long slowNanos() {
    WeightFeed.Copy copy = feed.copy();
    return copy == null || copy.slowNanos() == 0 ? Long.MAX_VALUE : copy.slowNanos();
  }

  private void check() {
    synchronized (lock) {
      long now = System.nanoTime();
      for (Iterator<Call> calls = watched.iterator(); calls.hasNext(); calls.remove()) {
        Call call = calls.next();
        if (now - call.began < slowNanos()) {
          break;
        }
        reportOverdue(call);
      }
      isCheckScheduled = false;
      scheduleCheck();
    }
  }

  private void reportOverdue(Call call) {
    call.overdueIn = outbox.appendChoice(Wire.line("overdue", service, call.instance.name, 1));
    outbox.sendNow();
  }

  private String drain() {
    synchronized (lock) {
      isListed = false;
      appendSuccesses();
      return "";
    }
  }

  private void appendSuccesses() {
    for (Instance instance : succeeded) {
      append(instance, instance.successes, false, Outcome.SUCCESS, instance.longestNanos);
      instance.successes = 0;
      instance.longestNanos = 0;
    }
    succeeded.clear();
  }

  private void append(Instance instance, int calls, boolean wasOverdue, Outcome outcome, long tookNanos) {
    outbox.appendChoice(OutcomeLines.chosen(service, instance.name, calls, wasOverdue, outcome, tookNanos));
  }
}
