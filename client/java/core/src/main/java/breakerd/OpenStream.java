package breakerd;

import breakerd.Outcome.Result;
import breakerd.internal.call.Ended;
import breakerd.internal.call.StreamStrikes;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** Observes whether an established stream breaks early. agent/docs/lines.md has the rule. */
public final class OpenStream {
  private static final long EARLY_NANOS = TimeUnit.SECONDS.toNanos(5);
  private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(2);

  private final StreamStrikes strikes;

  /** Null if the stream has already counted as a success. */
  private final Grant deferred;

  private final long latencyNanos;
  private final long began = System.nanoTime();
  private final AtomicBoolean hasEnded = new AtomicBoolean();
  private volatile long lastData = began;

  OpenStream(StreamStrikes strikes, Grant deferred, long latencyNanos) {
    this.strikes = strikes;
    this.deferred = deferred;
    this.latencyNanos = latencyNanos;
    if (deferred != null || strikes.hasAny()) {
      CompletableFuture.delayedExecutor(EARLY_NANOS, TimeUnit.NANOSECONDS, Runnable::run).execute(() -> end(Outcome.SUCCESS));
    }
  }

  /** Records that data has arrived. */
  public void received() {
    lastData = System.nanoTime();
  }

  /** Takes a success for a clean end, a failure for a lost connection, and anything else for the caller's own act. */
  public void end(Outcome ending) {
    if (hasEnded.getAndSet(true)) {
      return;
    }
    long now = System.nanoTime();
    Outcome outcome = Outcome.SUCCESS;
    if (ending.result() == Result.SUCCESS || now - began >= EARLY_NANOS) {
      strikes.noteHealthy(began);
    } else if (ending.result() != Result.FAILURE) {
      strikes.noteClose();
    } else if (now - lastData < IDLE_NANOS) {
      strikes.noteBreak(began);
      outcome = new Outcome(Result.FAILURE, "stream_broken", ending.ownFault(), null, ending.classes());
    }
    if (deferred != null) {
      deferred.settle(new Ended(outcome, latencyNanos));
    }
  }
}
