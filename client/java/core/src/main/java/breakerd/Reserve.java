package breakerd;

/**
 * What one pool knows about one service: a port of client/src/reserve.rs, which specifies the rule and explains
 * the fields and constants. Its owner provides the lock, and the time in nanoseconds since any fixed moment in the past.
 */
final class Reserve {
  private static final int SHARE = 3;
  private static final int EXTENDED_SHARE = 7;
  private static final double USUALLY = 1.0 / 3;
  private static final long PATIENCE_MIN = 750_000_000;
  private static final int PATIENCE_FACTOR = 4;
  private static final long SLOW_MIN = 100_000_000;
  private static final int SLOW_FACTOR = 3;
  private static final long SAMPLE_EVERY = 100_000_000;
  private static final int SAMPLES_MAX = 3_000;
  private static final int FIRST_SAMPLES = 20;
  private static final long LEARNING_PAUSE = 10_000_000_000L;

  private int samples;
  private long usual;
  private double usualShortage;
  private long nextSampleAt;
  private long recent;
  private boolean hasHung;
  private long suspectUntil;
  private boolean isExtended;
  private volatile Shortage shortage;

  enum Admission { ALLOW, WAIT, REJECT }

  enum Ending { ANSWER, ERROR }

  private record Shortage(long since, long lastSent) {}

  /** The calls in flight to all services and to this one, without the call that asks or has just ended. */
  record Usage(int workers, int total, int own) {
    private int spare() {
      return Math.max(workers - total - 1, 0);
    }

    private boolean hasRoom() {
      return workers <= 1 || own <= SHARE * spare();
    }

    private boolean hasExtendedRoom() {
      return spare() >= 2 && own <= EXTENDED_SHARE * spare();
    }
  }

  Admission admit(long now, Usage counted) {
    Usage usage = new Usage(counted.workers, counted.total, Math.max(counted.own, now < suspectUntil ? 1 : 0));
    boolean mayFill = !hasHung && (samples == 0 || usualShortage > USUALLY);
    if (usage.hasRoom() || mayFill || isExtended && usage.hasExtendedRoom()) {
      return Admission.ALLOW;
    }
    if (shortage == null) {
      shortage = new Shortage(now, now);
    }
    if (now < waitUntil()) {
      return Admission.WAIT;
    }
    isExtended = false;
    if (usage.hasExtendedRoom() && now >= shortage.lastSent + Math.max(shortage.lastSent - shortage.since, patience() * 2)) {
      return Admission.ALLOW;
    }
    nextSampleAt = now + LEARNING_PAUSE;
    return Admission.REJECT;
  }

  /** Returns the latest time at which a call that has just been told to wait asks again. */
  long waitUntil() {
    return shortage.since + patience();
  }

  /** Needs no lock. */
  boolean hasShortage() {
    return shortage != null;
  }

  void recordSent(long now) {
    if (shortage != null) {
      shortage = new Shortage(shortage.since, now);
    }
  }

  /** Returns whether the service responds in time. */
  boolean recordEnd(long now, Usage usage, Ending ending, long took) {
    boolean isShort = shortage != null || !usage.hasRoom();
    boolean isNew = samples < FIRST_SAMPLES && nextSampleAt <= now + SAMPLE_EVERY;
    if (ending == Ending.ANSWER && isNew) {
      learn(now, took, isShort);
    }
    long slow = Math.max(usual * SLOW_FACTOR, SLOW_MIN);
    recent = (recent * 7 + Math.min(took, slow * 4)) / 8;
    hasHung = ending == Ending.ERROR && took > slow;
    boolean isInTime = !hasHung && recent <= slow;
    if (ending == Ending.ANSWER && now >= nextSampleAt && (isInTime || !isShort)) {
      learn(now, Math.min(took, slow), isShort);
    }
    suspectUntil = isInTime ? 0 : now + took;
    if (isInTime) {
      shortage = null;
      isExtended = isShort;
    }
    return isInTime;
  }

  private long patience() {
    return Math.max(usual * PATIENCE_FACTOR, PATIENCE_MIN);
  }

  private void learn(long now, long took, boolean isShort) {
    samples = Math.min(samples + 1, SAMPLES_MAX);
    usual = (usual * (samples - 1) + took) / samples;
    usualShortage += ((isShort ? 1 : 0) - usualShortage) / samples;
    nextSampleAt = now + SAMPLE_EVERY;
  }
}
