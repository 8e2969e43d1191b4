package breakerd.internal.call;

/** What a process has learned from the streams of one name. tests/data/stream_habits.json has the cases of its rules. */
public final class StreamHabits {
  private static final long SECOND = 1_000_000_000;
  private static final long PROMPT_NANOS = 5 * SECOND;
  private static final long MEMORY_NANOS = 3600 * SECOND;
  private static final int PROMPT_RUN = 5;
  private static final int RUN_AFTER_LATE = -15;
  private static final int ENDS_NEEDED = 5;
  private static final int ENDS_MAX = 10;
  private static final double FADE = 0.95;

  private int run;
  private int ends;
  private long longestFirst;
  private long longestPause;
  private long renewed;

  StreamHabits(long now) {
    renewed = now;
  }

  synchronized void noteFirstData(long now, long waitNanos) {
    expire(now);
    renewed = now;
    longestPause = (long) (FADE * longestPause);
    if (waitNanos <= PROMPT_NANOS) {
      run = Math.min(run + 1, PROMPT_RUN);
      longestFirst = Math.max(waitNanos, (long) (FADE * longestFirst));
    } else {
      run = RUN_AFTER_LATE;
    }
  }

  /** Takes the wait of a stream that has ended without data, and is no stall. */
  synchronized void noteQuiet(long waitNanos) {
    run = waitNanos > PROMPT_NANOS ? RUN_AFTER_LATE : run;
  }

  synchronized void notePause(long waitNanos) {
    longestPause = Math.max(longestPause, waitNanos);
  }

  synchronized void noteFinished() {
    ends = Math.min(ends + 1, ENDS_MAX);
  }

  synchronized void noteInterrupted() {
    ends = Math.max(ends - 1, 0);
    run = ends < ENDS_NEEDED ? Math.min(run, 0) : run;
  }

  /** Returns whether the recent streams have all sent their first data promptly. */
  public synchronized boolean isPrompt(long now) {
    expire(now);
    return run >= PROMPT_RUN;
  }

  synchronized boolean endsByItself(long now) {
    expire(now);
    return ends >= ENDS_NEEDED;
  }

  synchronized long patienceNanos() {
    return Math.max(2 * longestFirst, SECOND / 2);
  }

  synchronized long longSilenceNanos() {
    return Math.max(4 * longestPause, SECOND);
  }

  private void expire(long now) {
    if (now - renewed > MEMORY_NANOS) {
      run = 0;
      ends = 0;
      longestFirst = 0;
      longestPause = 0;
      renewed = now;
    }
  }
}
