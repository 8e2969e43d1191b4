package breakerd.internal.call;

import breakerd.Outcome;

/** Divides the time of an upload between the caller, which produces the data, and the service, which accepts it. */
public final class UploadClock {
  private static final long STALL_NANOS = 1_000_000_000;

  private final long began = System.nanoTime();
  private long turnBegan = began;
  private long earlierCallerNanos;
  private boolean isCallersTurn;

  public void turn(boolean toCaller) {
    earlierCallerNanos = callerNanos();
    turnBegan = System.nanoTime();
    isCallersTurn = toCaller;
  }

  public long callerNanos() {
    return earlierCallerNanos + (isCallersTurn ? System.nanoTime() - turnBegan : 0);
  }

  /** Returns whether an upload that makes progress was cancelled, or the caller has used most of the time until a timeout. */
  public boolean blamesCaller(Outcome.Result result) {
    long now = System.nanoTime();
    boolean isFlowing = isCallersTurn || now - turnBegan < Math.min(STALL_NANOS, turnBegan - began);
    return isFlowing
        && (result == Outcome.Result.ABANDONED || result == Outcome.Result.TIMEOUT && 2 * callerNanos() > now - began);
  }
}
