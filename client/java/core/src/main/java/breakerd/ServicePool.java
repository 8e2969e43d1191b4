package breakerd;

import static breakerd.Reserve.NEVER;

import breakerd.Reserve.Admission;

/** A service's own pool: a port of client/src/reserve/service_pool.rs, which specifies the rule. Its owner provides the lock. */
final class ServicePool {

  /** Zero if the application has stated none. */
  volatile int size;

  private final Reserve reserve;
  private long latestAnswer = NEVER;
  private long earlierAnswer = NEVER;
  private long waitUntil;

  /** What the pool knows about one name. */
  static final class Name {
    private long answeredAt = NEVER;
    private volatile long waitsSince = NEVER;
    private long overtakenAt = NEVER;

    /** Needs no lock. */
    boolean isBeyondShare() {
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
  record Connections(int own, int endpoint) {}

  ServicePool(Reserve reserve) {
    this.reserve = reserve;
  }

  Admission admit(Name name, long now, Connections held, Usage usage) {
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
    long patience = reserve.patience();
    if (now < since + patience) {
      waitUntil = since + patience;
      return Admission.WAIT;
    }
    waitUntil = Math.max(since, sibling) + Reserve.SILENCE_MAX;
    if (now >= waitUntil) {
      return Admission.ALLOW;
    }
    boolean isStuck = name.overtakenAt != NEVER && sibling >= name.overtakenAt + patience && now < sibling + patience;
    boolean hasWorker = usage.hasCall() || usage.withMore(usage.ownWaiting()).hasRoom();
    return isStuck || !hasWorker ? Admission.REJECT : Admission.WAIT;
  }

  /** Returns the latest time at which a call that has just been told to wait asks again. */
  long waitUntil() {
    return waitUntil;
  }

  void recordAnswer(Name name, long now, long took) {
    if (took <= reserve.slow()) {
      earlierAnswer = siblingAnswer(name);
      latestAnswer = now;
      name.answeredAt = now;
      name.endWait();
    }
  }

  private long siblingAnswer(Name name) {
    return latestAnswer == name.answeredAt ? earlierAnswer : latestAnswer;
  }
}
