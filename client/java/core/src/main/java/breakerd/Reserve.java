package breakerd;

/**
 * What one pool knows about one service: a port of client/src/reserve.rs, which specifies the rule and explains
 * the fields and constants. Its owner provides the lock, and the time in nanoseconds since any fixed moment in the past.
 */
final class Reserve {
  static final long PROMPT_FOR = 60_000_000_000L;
  static final long NEVER = -1;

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
  private static final long AGENT_WAIT = 250_000_000;
  private static final long BURST_MIN = 20_000_000;
  private static final int QUIET_GAPS = 20;
  private static final int GAPS_PER_CALL = 3;
  private static final double MILLION = 1e6;

  /** A day, which keeps the sum of all samples within a long. */
  private static final long ADOPTED_MICROS_MAX = 86_400_000_000L;

  private int samples;
  private long usual;
  private double usualShortage;
  private long nextSampleAt;
  // When the latest of the first samples ended. Calls that began earlier count too.
  private long firstUntil;
  private long agentDue = NEVER;
  private boolean hasHung;
  private boolean isFanOut;
  private long early = NEVER;
  private Queue queue;
  private long latestPromptAt = NEVER;
  private long earlierPromptAt = NEVER;
  private long waitUntil;
  private volatile Shortage shortage;

  enum Admission { ALLOW, WAIT, REJECT }

  enum Ending { ANSWER, ERROR }

  /** What the agent keeps for later processes. */
  record Learned(long samples, long latencyMicros, long shortagePpm) {}

  /** What one pool knows about one name. */
  static final class Endpoint {
    private long recent;
    private long promptAt = NEVER;
    private long suspectUntil;
    private boolean isExtended;
    private boolean isRejected;
    private volatile Shortage shortage;
  }

  private record Shortage(long since, long lastSent) {
    long probeDue(long patience) {
      return lastSent + Math.max(lastSent - since, patience * 2);
    }
  }

  private record Queue(long since, int peak, long settlesAt, long gapMin) {}

  /** The use of a pool, without the call that asks or has just ended. */
  record Usage(int workers, int total, int own, int endpoint, int waiting, int ownWaiting, int scoped, int parallel) {
    Usage(int workers, int total, int own, int endpoint, int waiting, int ownWaiting) {
      this(workers, total, own, endpoint, waiting, ownWaiting, 0, 0);
    }

    Usage holding(int all, int ofService) {
      return new Usage(workers, all, ofService, endpoint, waiting, ownWaiting, scoped, parallel);
    }

    private Usage alone() {
      return holding(own, own);
    }

    private int unscoped() {
      return Math.max(ownWaiting - scoped, 0);
    }

    private int width() {
      return own + unscoped() + Math.max(parallel - 1, 0);
    }

    private int spare() {
      return Math.max(workers - total - 1, 0);
    }

    boolean hasRoom() {
      return workers <= 1 || own <= SHARE * spare();
    }

    private boolean hasExtendedRoom() {
      return spare() >= 2 && own <= EXTENDED_SHARE * spare();
    }
  }

  static String serviceOf(String name) {
    int end = name.indexOf('/');
    return end < 0 ? name : name.substring(0, end);
  }

  Learned learned() {
    return new Learned(samples, usual / 1000, Math.round(usualShortage * MILLION));
  }

  void adopt(Learned learned) {
    if (agentDue != 0 && learned.samples > samples) {
      samples = (int) Math.min(learned.samples, SAMPLES_MAX);
      usual = 1000 * Math.min(learned.latencyMicros, ADOPTED_MICROS_MAX);
      usualShortage = learned.shortagePpm / MILLION;
      firstUntil = 0;
    }
    agentDue = 0;
  }

  boolean awaitsAgent(long now, Usage usage) {
    if (samples > 0 || usage.hasRoom()) {
      return false;
    }
    if (agentDue == NEVER) {
      agentDue = now + AGENT_WAIT;
    }
    waitUntil = agentDue;
    return now < waitUntil;
  }

  Admission admit(Endpoint endpoint, long now, Usage counted) {
    boolean isOverdue = shortage != null && now >= shortage.since + patience();
    trackQueue(endpoint, now, counted);
    boolean isWide = counted.width() >= counted.workers;
    isFanOut = isWide && !isOverdue && isBurst(endpoint, now, counted) || isFanOut && !counted.alone().hasRoom();
    boolean exceedsPool = (queue.peak > 0 || counted.scoped > 0) && counted.own + counted.ownWaiting >= counted.workers;
    if (exceedsPool && isAnswering(endpoint, now) && endpoint.promptAt > queue.since + slow()) {
      return Admission.ALLOW;
    }
    Usage usage = counted.total + counted.waiting >= counted.workers ? counted.alone() : counted;
    boolean isSuspect = now < endpoint.suspectUntil;
    boolean isBusy = usage.endpoint > 0 || usage.own > 0 && isSuspect;
    usage = usage.holding(usage.total, Math.max(usage.own, isSuspect ? 1 : 0));
    Usage strict = isBusy && leavesOne(endpoint, now) ? usage.holding(usage.total + 1, usage.own + 1) : usage;
    boolean mayExtend = endpoint.isExtended || !isBusy;
    if (strict.hasRoom() || mayFill(endpoint) || mayExtend && strict.hasExtendedRoom()) {
      return Admission.ALLOW;
    }
    if (endpoint.shortage == null) {
      endpoint.shortage = new Shortage(now, now);
    }
    if (shortage == null && !usage.hasRoom()) {
      shortage = new Shortage(now, now);
    }
    Shortage own = endpoint.shortage;
    Shortage shared = usage.hasRoom() ? own : shortage;
    long patience = patience();
    long since = Math.min(own.since, shared.since);
    waitUntil = since + patience;
    if (now < waitUntil) {
      if (usage.own + usage.ownWaiting >= usage.workers) {
        early = now < queue.since + SLOW_MIN ? usage.ownWaiting : Math.max(early, 0);
      }
      waitUntil = now < queue.settlesAt ? Math.min(queue.settlesAt, waitUntil) : waitUntil;
      return Admission.WAIT;
    }
    isFanOut |= early != NEVER && (early * 2 > usage.ownWaiting || !protectsSibling(endpoint, now, usage, since));
    early = NEVER;
    if (mayFill(endpoint)) {
      return Admission.ALLOW;
    }
    endpoint.isExtended = false;
    if (strict.hasExtendedRoom() && now >= Math.max(own.probeDue(patience), shared.probeDue(patience))) {
      return Admission.ALLOW;
    }
    nextSampleAt = now + LEARNING_PAUSE;
    endpoint.isRejected = true;
    return Admission.REJECT;
  }

  /** Returns the latest time at which a call that has just been told to wait asks again. */
  long waitUntil() {
    return waitUntil;
  }

  /** Needs no lock. */
  boolean hasShortage(Endpoint endpoint) {
    return shortage != null || endpoint.shortage != null;
  }

  void recordSent(Endpoint endpoint, long now) {
    if (shortage != null) {
      shortage = new Shortage(shortage.since, now);
    }
    if (endpoint.shortage != null) {
      endpoint.shortage = new Shortage(endpoint.shortage.since, now);
    }
  }

  void recordEnd(Endpoint endpoint, long now, Usage usage, Ending ending, long took) {
    isFanOut &= !usage.alone().hasRoom();
    boolean isAnswer = ending == Ending.ANSWER;
    boolean isShort = shortage != null || !usage.hasRoom();
    boolean fillsPool = isShort && !isFanOut && (queue == null || queue.peak == 0);
    boolean isFirst = isAnswer && samples < FIRST_SAMPLES && nextSampleAt <= now + SAMPLE_EVERY;
    if (isFirst) {
      firstUntil = now;
    }
    if (isFirst || isAnswer && Math.max(now - took, 0) < firstUntil) {
      learn(now, took, fillsPool);
    }
    long slow = slow();
    endpoint.recent = (endpoint.recent * 7 + Math.min(took, slow * 4)) / 8;
    hasHung = !isAnswer && took > slow;
    boolean isSlow = hasHung || endpoint.recent > slow;
    if (isAnswer && now >= nextSampleAt && !(isSlow && isShort)) {
      learn(now, Math.min(took, slow), fillsPool);
    }
    endpoint.suspectUntil = isSlow ? now + took : 0;
    if (!isSlow && took <= slow) {
      endpoint.isExtended = isShort || endpoint.shortage != null;
      // A volatile write costs far more than a read.
      if (hasShortage(endpoint)) {
        shortage = null;
        endpoint.shortage = null;
      }
      endpoint.isRejected = false;
      earlierPromptAt = siblingPromptAt(endpoint);
      latestPromptAt = now;
      endpoint.promptAt = now;
    } else if (isSlow && (endpoint.promptAt == latestPromptAt || endpoint.promptAt == earlierPromptAt)) {
      latestPromptAt = siblingPromptAt(endpoint);
      earlierPromptAt = NEVER;
    }
  }

  private boolean mayFill(Endpoint endpoint) {
    return !hasHung && (samples == 0 || usualShortage > USUALLY || isFanOut && !endpoint.isRejected);
  }

  long slow() {
    return Math.max(usual * SLOW_FACTOR, SLOW_MIN);
  }

  private void trackQueue(Endpoint endpoint, long now, Usage usage) {
    if (queue == null || usage.own < usage.workers && usage.ownWaiting == 0 && !hasShortage(endpoint)) {
      queue = new Queue(now, 0, 0, 0);
      early = NEVER;
    }
    int width = usage.width();
    if (usage.unscoped() > 0 && width >= usage.workers && width > queue.peak) {
      long gap = (now - queue.since + BURST_MIN) / usage.unscoped();
      long gapMin = queue.peak > 0 ? Math.min(queue.gapMin, gap) : gap;
      long delayed = queue.peak > 0 ? queue.settlesAt + gapMin * GAPS_PER_CALL * (width - queue.peak) : Long.MAX_VALUE;
      queue = new Queue(queue.since, width, Math.min(now + gap * QUIET_GAPS, delayed), gapMin);
    }
  }

  private boolean isBurst(Endpoint endpoint, long now, Usage usage) {
    boolean isOnlyName = usage.own == usage.endpoint && !hasSibling(endpoint, now);
    boolean hasSettled = queue.peak > 0 ? queue.settlesAt <= Math.min(now, queue.since + patience()) : usage.scoped == 0;
    boolean isParallel = usage.parallel > 0 && usage.width() - usage.unscoped() >= usage.workers;
    return isOnlyName && now < queue.since + slow() || hasSettled || isParallel;
  }

  private boolean protectsSibling(Endpoint endpoint, long now, Usage usage, long since) {
    return hasSibling(endpoint, now) && (siblingPromptAt(endpoint) > since + slow() || usage.own == usage.endpoint);
  }

  private boolean leavesOne(Endpoint endpoint, long now) {
    return !isAnswering(endpoint, now) && hasSibling(endpoint, now);
  }

  private boolean isAnswering(Endpoint endpoint, long now) {
    return endpoint.isExtended && isWithin(endpoint.promptAt, slow(), now);
  }

  private boolean hasSibling(Endpoint endpoint, long now) {
    return isWithin(siblingPromptAt(endpoint), PROMPT_FOR, now);
  }

  static boolean isWithin(long then, long period, long now) {
    return then != NEVER && now < then + period;
  }

  private long siblingPromptAt(Endpoint endpoint) {
    return latestPromptAt == endpoint.promptAt ? earlierPromptAt : latestPromptAt;
  }

  long patience() {
    return Math.max(usual * PATIENCE_FACTOR, PATIENCE_MIN);
  }

  private void learn(long now, long took, boolean isShort) {
    samples = Math.min(samples + 1, SAMPLES_MAX);
    usual = (usual * (samples - 1) + took) / samples;
    usualShortage += ((isShort ? 1 : 0) - usualShortage) / samples;
    nextSampleAt = now + SAMPLE_EVERY;
  }
}
