package breakerd.internal.pool;

import static breakerd.internal.pool.Reserve.NEVER;

import breakerd.internal.pool.Reserve.Admission;

/** A service's own pool: a port of client/src/reserve/service_pool.rs, which specifies the rule. Its owner provides the lock. */
public final class ServicePool {

  /** Zero if the application has stated none. */
  public volatile int size;

  private final Reserve reserve;
  private long latestAnswer = NEVER;
  private long earlierAnswer = NEVER;
  private long waitUntil;

  /** What the pool knows about one name. */
  public static final class Name {
    private long answeredAt = NEVER;
    private volatile long waitsSince = NEVER;
    private long overtakenAt = NEVER;

    /** Needs no lock. */
    public boolean isBeyondShare() {
      return waitsSince != NEVER;
    }

    private void endWait() {
      if (isBeyondShare()) {
        waitsSince = NEVER;
        overtakenAt = NEVER;
      }
    }
  }

  /** The other calls in flight, whichever request they belong to: to the service, and to the name. */
  public record Connections(int own, int endpoint) {}

  public ServicePool(Reserve reserve) {
    this.reserve = reserve;
  }

  public Admission admit(Name name, long now, Connections held, Usage usage) {
    Usage connections = new Usage(size, held.own, held.endpoint, 0, 0, 0);
    if (held.endpoint == 0 || connections.withMore(1).hasRoom()) {
      name.endWait();
    }
    long sibling = siblingAnswer(name);
    if (connections.hasRoom() || !Reserve.isWithin(sibling, Reserve.PROMPT_FOR, now)) {
      return Admission.ALLOW;
    }
    long since = name.isBeyondShare() ? name.waitsSince : now;
    name.waitsSince = since;
    if (name.overtakenAt == NEVER && sibling >= since + reserve.slow()) {
      name.overtakenAt = sibling;
    }
    waitUntil = since + reserve.waitAt(now);
    if (now < waitUntil) {
      return Admission.WAIT;
    }
    waitUntil = Math.max(since, sibling) + Reserve.SILENCE_MAX;
    if (now >= waitUntil) {
      return Admission.ALLOW;
    }
    long patience = reserve.patience();
    boolean isStuck = name.overtakenAt != NEVER && sibling >= name.overtakenAt + patience && now < sibling + patience;
    boolean hasWorker = usage.hasCall() || usage.withMore(usage.ownWaiting()).hasRoom();
    return isStuck || !hasWorker ? reserve.reject(now) : Admission.WAIT;
  }

  /** Returns the latest time at which a call that has just been told to wait asks again. */
  public long waitUntil() {
    return waitUntil;
  }

  public void recordAnswer(Name name, long now, long took) {
    if (took <= reserve.slow()) {
      earlierAnswer = siblingAnswer(name);
      latestAnswer = now;
      name.answeredAt = now;
      name.overtakenAt = NEVER;
      name.waitsSince = name.isBeyondShare() ? reserve.afterAnswer(name.waitsSince, now, took, size) : NEVER;
    }
  }

  private long siblingAnswer(Name name) {
    return latestAnswer == name.answeredAt ? earlierAnswer : latestAnswer;
  }
}
