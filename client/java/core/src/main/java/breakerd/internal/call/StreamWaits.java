package breakerd.internal.call;

import breakerd.Outcome.Result;
import java.util.concurrent.atomic.AtomicLong;

/** Measures how long the reader of one stream waits, and judges that by its name's habits. Its owner synchronizes the calls. */
public final class StreamWaits {
  private static final long FLOWING_NANOS = 1_000_000_000;

  private final StreamStalls name;
  private final StreamHabits habits;
  private final long began;
  private boolean hasData;
  private long firstData;
  private boolean isReading;
  private long readBegan;

  /** The duration of the finished reads since the latest data. */
  private long waited;

  private boolean isOverdue;

  public StreamWaits(StreamStalls name, long began) {
    this.name = name;
    this.began = began;
    habits = name.habits;
  }

  public void beginRead(long now) {
    readBegan = isReading ? readBegan : now;
    isReading = true;
  }

  public void endRead(long now) {
    waited = waitedNanos(now);
    isReading = false;
  }

  public void noteData(long now) {
    if (hasData) {
      habits.notePause(waitedNanos(now));
    } else {
      habits.noteFirstData(now, waitedNanos(now));
      overtake(name.latestAnswered);
      hasData = true;
      firstData = now;
    }
    if (now - firstData >= FLOWING_NANOS) {
      overtake(name.latestFlowing);
    }
    waited = 0;
    isReading = false;
  }

  /** Takes an ending as {@code OpenStream.end} does, and returns whether it is a stall. */
  public boolean end(long now, Result ending) {
    boolean givesUp = isReading && ending != Result.SUCCESS && ending != Result.FAILURE;
    boolean isStall = givesUp && canStall(now) && (hasWaitedLong(now) || !hasData && ending == Result.TIMEOUT);
    endRead(now);
    if (isStall) {
      name.noteTrouble(now);
      return true;
    }
    if (!hasData) {
      habits.noteQuiet(waited);
    }
    if (givesUp) {
      habits.noteInterrupted();
    } else if (hasData && ending != Result.FAILURE) {
      habits.notePause(waited);
      habits.noteFinished();
      overtake(name.latestFlowing);
    }
    return false;
  }

  /** Records that the stream has kept the permit of a recovery, and is a success. */
  public void noteProbeSucceeded(long now) {
    if (hasData) {
      name.noteGoodProbe(now);
    }
  }

  /** Returns the time in reads since the latest data. */
  public long waitedNanos(long now) {
    return waited + (isReading ? now - readBegan : 0);
  }

  public boolean canStall(long now) {
    return hasData ? habits.endsByItself(now) : habits.isPrompt(now);
  }

  public boolean isInReadThatCanStall(long now) {
    return isReading && canStall(now);
  }

  /** Returns whether the stream is in flight, and keeps its part in the stall of its name up to date. */
  public boolean updateInFlight(long now, boolean isUnreported) {
    boolean isSuspect = isUnreported && isInReadThatCanStall(now) && (!isOvertaken() || name.isTroubled(now));
    if (isOverdue != (isSuspect && hasWaitedLong(now))) {
      isOverdue = !isOverdue;
      name.overdue.addAndGet(isOverdue ? 1 : -1);
    }
    return isOverdue || isSuspect && !hasData && name.isStalling();
  }

  private boolean hasWaitedLong(long now) {
    return waitedNanos(now) > (hasData ? habits.longSilenceNanos() : habits.patienceNanos());
  }

  private boolean isOvertaken() {
    return (hasData ? name.latestFlowing : name.latestAnswered).get() - began > 0;
  }

  private void overtake(AtomicLong latestStart) {
    latestStart.accumulateAndGet(began, (latest, own) -> own - latest > 0 ? own : latest);
  }
}
