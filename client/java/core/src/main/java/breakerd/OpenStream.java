package breakerd;

import breakerd.Outcome.Result;
import breakerd.internal.call.Ended;
import breakerd.internal.call.StreamHistory;
import breakerd.internal.call.StreamReviews;
import breakerd.internal.call.StreamStalls;
import breakerd.internal.call.StreamStrikes;
import breakerd.internal.call.StreamWaits;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Observes whether an established stream breaks early or stalls. agent/docs/internals/lines.md has the rules. */
public final class OpenStream {
  private static final long EARLY_NANOS = TimeUnit.SECONDS.toNanos(5);
  private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(2);

  private final Permit permit;

  /** The guards around the stream that share its permit. */
  private final List<Permit> guards;

  private final StreamStrikes strikes;
  private final StreamReviews reviews;
  private final Runnable review = () -> review(System.nanoTime());
  private final StreamWaits waits;
  private final long began;
  private final long latencyNanos;

  /** Whether a recovery waits for its outcome. */
  private final boolean keepsPermit;

  // Why the report does not come at the headers.
  private final boolean awaitsBreak;
  private final boolean awaitsStall;

  /** Null if another permit counts the call. */
  private Grant grant;

  private long lastData;
  private boolean hasRead;
  private boolean isUnreported;
  private boolean isReviewed;
  private boolean isJudgedForStrikes;
  private boolean hasEnded;

  /**
   * Creates an observer. Unless {@code observesReads} is set, the stream cannot count as stalled, and adds nothing to the
   * service's history of stalls.
   */
  OpenStream(Permit permit, Grant grant, long latencyNanos, boolean observesReads) {
    this.permit = permit;
    this.grant = grant;
    this.latencyNanos = latencyNanos;
    StreamHistory history = grant == null ? new StreamHistory() : grant.ledger.streams();
    began = System.nanoTime();
    lastData = began;
    strikes = history.strikes;
    reviews = history.reviews;
    StreamStalls stalls = observesReads ? history.stalls : new StreamStalls(began);
    waits = new StreamWaits(stalls, began);
    guards = permit.lenders();
    guards.forEach(guard -> guard.innerStreams = stalls);
    boolean isOpen = grant != null && !grant.isUsed() && permit.isOpen();
    keepsPermit = isOpen && grant.isRecovering();
    awaitsBreak = isOpen && strikes.defersOutcomes();
    awaitsStall = keepsPermit ? stalls.isStalling() || stalls.isTroubled(began) : isOpen && stalls.habits.isPrompt(began);
  }

  /** Reports the success of the headers, or defers the report. */
  synchronized OpenStream start() {
    isUnreported = awaitsBreak || awaitsStall;
    if (isUnreported) {
      grant = permit.defer(keepsPermit, guards);
    } else {
      permit.established();
    }
    isReviewed = isUnreported || strikes.hasAny();
    if (isReviewed) {
      reviews.add(review);
      review(began);
    }
    return this;
  }

  synchronized void beginRead() {
    long now = System.nanoTime();
    hasRead = true;
    waits.beginRead(now);
    review(now);
  }

  /** Ends a read that was not for data. */
  synchronized void endRead() {
    long now = System.nanoTime();
    waits.endRead(now);
    review(now);
  }

  /** Records that data has arrived. */
  public synchronized void received() {
    if (!hasEnded) {
      lastData = System.nanoTime();
      waits.noteData(lastData);
      review(lastData);
    }
  }

  /**
   * Reports how the stream has ended. Only the first report counts.
   *
   * @param ending a success if the stream ended cleanly, or a failure if its connection was lost. Any other outcome means that
   *     the caller ended the stream
   */
  public synchronized void end(Outcome ending) {
    if (hasEnded) {
      return;
    }
    hasEnded = true;
    long now = System.nanoTime();
    boolean isBroken = judgeForStrikes(ending.result(), now) && awaitsBreak;
    if (waits.end(now, ending.result())) {
      reportStall(new Outcome(Result.TIMEOUT, "", false, null, ending.classes()), waits.waitedNanos(now));
    } else if (isBroken) {
      report(new Outcome(Result.FAILURE, "stream_broken", ending.ownFault(), null, ending.classes()), 0);
    } else {
      report(Outcome.SUCCESS, 0);
    }
    review(now);
  }

  /** Counts the stream for its name's strikes, once. Returns whether it has broken early. */
  private boolean judgeForStrikes(Result ending, long now) {
    if (isJudgedForStrikes) {
      return false;
    }
    isJudgedForStrikes = true;
    if (ending == Result.SUCCESS || now - began >= EARLY_NANOS) {
      strikes.noteHealthy(began);
    } else if (ending != Result.FAILURE) {
      strikes.noteClose();
    } else if (now - lastData < IDLE_NANOS) {
      strikes.noteBreak(began);
      return true;
    }
    return false;
  }

  /** Reports a success that is due, and decides whether the stream is in flight. */
  private synchronized void review(long now) {
    if (!isReviewed) {
      return;
    }
    boolean hasLasted = now - began >= EARLY_NANOS;
    if (hasLasted) {
      judgeForStrikes(Result.SUCCESS, now);
    }
    // The garbage collector may take long to find a dropped stream.
    boolean isUnread = hasLasted && !hasRead;
    boolean mayStall = awaitsStall && !hasEnded && !isUnread && lastData - began < EARLY_NANOS && waits.canStall(now);
    boolean releasesProbe = keepsPermit && hasLasted && !(mayStall && waits.isInReadThatCanStall(now));
    if (releasesProbe || !mayStall && (hasLasted || !awaitsBreak)) {
      report(Outcome.SUCCESS, 0);
    }
    if (releasesProbe) {
      // A guard around the stream has taken the report, but may run for much longer.
      grant.settle(new Ended(Outcome.SUCCESS, latencyNanos));
    }
    boolean isInFlight = waits.updateInFlight(now, isUnreported);
    if (isUnreported) {
      grant.setResting(!isInFlight);
    } else if ((!keepsPermit || grant.isUsed()) && (isJudgedForStrikes || !strikes.hasAny())) {
      isReviewed = false;
      reviews.remove(review);
    }
  }

  private void reportStall(Outcome stall, long waitedNanos) {
    if (isUnreported) {
      report(stall, waitedNanos);
    } else if (grant != null && guards.stream().noneMatch(Permit::isOpen)) {
      permit.recordAtInstance(stall);
      grant.withoutPermit().settle(new Ended(stall, latencyNanos + waitedNanos));
    }
  }

  private void report(Outcome outcome, long waitedNanos) {
    if (isUnreported) {
      isUnreported = false;
      if (keepsPermit && outcome == Outcome.SUCCESS) {
        waits.noteProbeSucceeded(System.nanoTime());
      }
      permit.endDeferred(outcome, waitedNanos);
    }
  }
}
