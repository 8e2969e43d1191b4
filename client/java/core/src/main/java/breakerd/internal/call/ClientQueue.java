package breakerd.internal.call;

import java.util.concurrent.atomic.AtomicInteger;

/**
 * Decides whether a service is the reason why its calls wait for a connection of an HTTP client's own pool. It is only if it
 * owes a response and is silent. Otherwise the pool is too small, or is held by another service or by flowing bodies.
 */
public final class ClientQueue {
  /** A flowing body is rarely quiet for longer, and a hang is still noticed early. */
  private static final long STALL_NANOS = 1_000_000_000;

  /** The calls that wait for a connection, without those that have the agent's permit. */
  private final AtomicInteger queued = new AtomicInteger();

  /** The calls that wait for the service. */
  private final AtomicInteger sent = new AtomicInteger();

  private volatile long heardAt = System.nanoTime() - STALL_NANOS;

  public void add(int queuedCalls, int sentCalls) {
    queued.addAndGet(queuedCalls);
    sent.addAndGet(sentCalls);
  }

  /** Records a response's headers, a piece of a body, or progress of an upload. */
  public void noteHeard() {
    heardAt = System.nanoTime();
  }

  /** Returns how many of the service's open calls are not in flight, because they only wait for the client. */
  public int callsHeldBack() {
    return explainsWait(STALL_NANOS) ? 0 : queued.get();
  }

  boolean explainsWait(long waitedNanos) {
    return sent.get() > 0 && System.nanoTime() - heardAt >= Math.min(waitedNanos, STALL_NANOS);
  }
}
