package breakerd.internal.call;

import breakerd.Outcome;
import breakerd.Outcome.Result;

/** Divides the time of a call between the queue of an HTTP client's own pool and the service. */
public final class QueueClock {
  private final long began = System.nanoTime();
  private final ClientQueue queue;
  private boolean isQueued;
  private long enteredAt;

  /** Of the waits that have ended with a connection. */
  private long queuedNanos;

  public QueueClock(ClientQueue queue) {
    this.queue = queue;
  }

  public void enter() {
    enteredAt = isQueued ? enteredAt : System.nanoTime();
    isQueued = true;
  }

  public void leave() {
    queuedNanos += isQueued ? System.nanoTime() - enteredAt : 0;
    isQueued = false;
  }

  public long queuedNanos() {
    return queuedNanos;
  }

  /** Returns what counts instead of a call that the queue has cut short, or null if the call counts as it is. */
  public Ended substitute(Ended call) {
    long now = System.nanoTime();
    boolean isTimeout = call.outcome().result() == Result.TIMEOUT;
    if (isQueued) {
      return isTimeout && queue.explainsWait(now - enteredAt) ? null : Ended.UNUSED;
    }
    long servedNanos = call.tookNanos() == 0 ? Math.max(now - began - queuedNanos, 1) : call.tookNanos();
    return isTimeout && queuedNanos > servedNanos ? new Ended(Outcome.ABANDONED, servedNanos) : null;
  }
}
