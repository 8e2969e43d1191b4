package breakerd.internal.pool;

import breakerd.internal.base.Line;
import java.util.function.LongSupplier;

/**
 * What one pool knows about one service: a port of client/src/reserve.rs, which specifies the rule and explains
 * the fields and constants. Its owner provides the lock, and the time in nanoseconds since any fixed moment in the past.
 */
public final class Reserve {
  public static final long PATIENCE_MIN = 3_000_000_000L;
  static final long PROMPT_FOR = 60_000_000_000L;
  static final long SILENCE_MAX = 10_000_000_000L;
  static final long NEVER = -1;

  private static final double USUALLY = 1.0 / 3;
  private static final int ANSWER_WEIGHT = 2;
  private static final long LATE_MIN = 750_000_000;
  private static final int LATE_FACTOR = 4;
  private static final long SLOW_MIN = 100_000_000;
  private static final int SLOW_FACTOR = 3;
  private static final long SAMPLE_EVERY = 100_000_000;
  private static final int SAMPLES_MAX = 3_000;
  private static final int FIRST_SAMPLES = 20;
  private static final long HANG_LINGERS = 10_000_000_000L;
  private static final long AGENT_WAIT = 250_000_000;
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
  private volatile long firstCallAt = NEVER;
  private boolean hasFilledAtOnce;
  private long hangUntil;
  private long rejectedAt;
  private boolean hasHung;
  // Until when a slow fan-out in scopes may exceed the share.
  private long fanOutUntil;
  private ReserveQueue queue;
  private long latestPromptAt = NEVER;
  private long earlierPromptAt = NEVER;
  private long waitUntil;
  private volatile Shortage shortage;

  /** What happens to a call that asks for a worker. */
  public enum Admission { ALLOW, WAIT, REJECT }

  /** What is known of the program that makes a call. */
  public enum Role { SERVER, JOB, UNKNOWN }

  /** Whether the service has answered a call that has ended. */
  public enum Ending { ANSWER, ERROR }

  /** What the agent keeps for later processes. */
  public record Learned(long samples, long latencyMicros, long shortagePpm) {
    public static Learned of(Line limits) {
      return new Learned(limits.number(4), limits.number(5), limits.number(6));
    }
  }

  /** What one pool knows about one name. */
  public static final class Endpoint {
    private long recent;
    private long promptAt = NEVER;
    private long suspectUntil;
    private boolean isExtended;
    private long answeredAt;
    private long answeringUntil;
    private long answerDue = NEVER;
    private boolean isRejected;
    private volatile Shortage shortage;

    // For calls without a scope, and for those with one. Null without a crowd.
    private Crowd unscopedCrowd;
    private Crowd scopedCrowd;

    private Usage asSuspect(long now, Usage usage) {
      return now < suspectUntil && usage.own() == 0 ? usage.holding(usage.total(), 1) : usage;
    }

    /** Returns whether a call waits until {@code answerDue}, which it may while the waiting requests fit the share. */
    private boolean awaitsAnswer(long now, Usage requests) {
      if (isRejected || !requests.withMore(requests.ownWaiting()).hasRoom()) {
        return false;
      }
      answerDue = answerDue == NEVER ? now + SILENCE_MAX : answerDue;
      return now < answerDue;
    }

    private boolean hasCrowd() {
      return unscopedCrowd != null || scopedCrowd != null;
    }

    /** Returns the crowd of the call that asks, which may begin with it, or null. */
    private Crowd joinCrowd(Usage usage, boolean begins) {
      if (usage.isScoped()) {
        scopedCrowd = scopedCrowd == null && begins ? new Crowd() : scopedCrowd;
        return scopedCrowd;
      }
      unscopedCrowd = unscopedCrowd == null && begins ? new Crowd() : unscopedCrowd;
      return unscopedCrowd;
    }

    private void reviewCrowds(Usage usage) {
      if (hasCrowd() && usage.alone().hasRoom() && usage.ownWaiting() == 0 && shortage == null) {
        endCrowds();
      }
    }

    private void endCrowds() {
      unscopedCrowd = null;
      scopedCrowd = null;
    }
  }

  private record Shortage(long since, long lastSent, long endsAt) {
    Shortage(long since, long lastSent) {
      this(since, lastSent, Long.MAX_VALUE);
    }

    long probeDue(long late) {
      return lastSent + Math.max(lastSent - since, late * 2);
    }
  }

  private static final class Crowd {
    boolean isOvertaken;
    boolean isFanOut;
  }

  /** The use that must fit the share, and whether the larger share will do. */
  private record Share(Usage strict, boolean mayExtend) {
    boolean hasRoom() {
      return strict.hasRoom() || mayExtend && strict.hasExtendedRoom();
    }
  }

  public static String serviceOf(String name) {
    int end = name.indexOf('/');
    return end < 0 ? name : name.substring(0, end);
  }

  public Learned learned() {
    return new Learned(samples, usual / 1000, Math.round(usualShortage * MILLION));
  }

  public void adopt(Learned learned) {
    if (agentDue != 0 && learned.samples > samples) {
      samples = (int) Math.min(learned.samples, SAMPLES_MAX);
      usual = 1000 * Math.min(learned.latencyMicros, ADOPTED_MICROS_MAX);
      usualShortage = learned.shortagePpm / MILLION;
      firstUntil = 0;
    }
    agentDue = 0;
  }

  /** Notes a call, which the rule may not need to decide. Needs no lock. */
  public void noteCall(LongSupplier now) {
    if (firstCallAt == NEVER) {
      firstCallAt = now.getAsLong();
    }
  }

  public boolean awaitsAgent(long now, Usage usage) {
    followStart(now, usage);
    if (samples > 0 || usage.hasRoom() || usage.hasCall()) {
      return false;
    }
    if (agentDue == NEVER) {
      agentDue = now + AGENT_WAIT;
    }
    waitUntil = agentDue;
    return now < waitUntil;
  }

  public Admission admit(Endpoint endpoint, long now, Usage others, Role role) {
    followStart(now, others);
    // Its request holds a worker already.
    if (others.hasCall()) {
      return Admission.ALLOW;
    }
    followQueue(endpoint, now, others);
    Usage usage = others.withoutBackground();
    // A reserve would only slow down a batch job or a crowd.
    if (passesInCrowd(endpoint, now, usage) || mayFill(now, role == Role.UNKNOWN && usage.isScoped() ? Role.SERVER : role)) {
      return Admission.ALLOW;
    }
    // Parallel calls that are slow but answered do not hang, so the wait begins again.
    if (passesAsSlowFanOut(endpoint, now, usage)) {
      endShortage(endpoint);
      return Admission.ALLOW;
    }
    // Within its share, it leaves workers to the others.
    Usage requests = usage;
    usage = count(endpoint, now, usage);
    Share share = share(endpoint, now, usage);
    if (share.hasRoom()) {
      return Admission.ALLOW;
    }
    // If only parallel calls are in its way, their first answer shows that they are not locked.
    if (usage.own() > requests.own() && endpoint.awaitsAnswer(now, requests)) {
      waitUntil = endpoint.answerDue;
      return Admission.WAIT;
    }
    // A pause costs no call. If slow answers have ended it, the next calls get their time too.
    Shortage shared = beginShortage(endpoint, now, usage);
    long since = Math.min(endpoint.shortage.since, shared.since);
    long waitEnds = since + waitAt(now);
    long deadline = now < hangUntil ? waitEnds : Math.max(waitEnds, Math.min(endpoint.answeredAt, waitEnds) + slow());
    if (now < deadline) {
      waitUntil = now < queue.settlesAt ? Math.min(queue.settlesAt, deadline) : deadline;
      return Admission.WAIT;
    }
    // A probe notices a recovery while the earlier calls are stuck. The calls that have waited must not all become one.
    endpoint.isExtended &= isWithin(endpoint.promptAt, slow(), now);
    long probeDue = Math.max(since + patience() + late(), Math.max(endpoint.shortage.probeDue(late()), shared.probeDue(late())));
    if (share.strict.hasExtendedRoom() && now >= probeDue) {
      return Admission.ALLOW;
    }
    nextSampleAt = now + HANG_LINGERS;
    endpoint.isRejected = true;
    return reject(now);
  }

  /** Returns how long calls wait for room. The patience is spent once in a hang. */
  long waitAt(long now) {
    return now < hangUntil ? slow() : patience();
  }

  /** Returns the new start of a wait, or {@code NEVER} if this answer in time ends it. It was one of {@code held} calls. */
  long afterAnswer(long since, long now, long took, int held) {
    long moved = Math.max(since, now - waitAt(now) * 2) + took * ANSWER_WEIGHT / held;
    return moved < now ? moved : NEVER;
  }

  /** Records that such a wait has ended without room. */
  Admission reject(long now) {
    rejectedAt = now;
    hangUntil = now + HANG_LINGERS;
    return Admission.REJECT;
  }

  /** Returns the latest time at which a call that has just been told to wait asks again. */
  public long waitUntil() {
    return waitUntil;
  }

  /** Needs no lock. */
  public boolean hasShortage(Endpoint endpoint) {
    return shortage != null || endpoint.shortage != null;
  }

  public void recordSent(Endpoint endpoint, long now) {
    if (shortage != null) {
      shortage = new Shortage(shortage.since, now, shortage.endsAt);
    }
    if (endpoint.shortage != null) {
      endpoint.shortage = new Shortage(endpoint.shortage.since, now, endpoint.shortage.endsAt);
    }
  }

  public void recordEnd(Endpoint endpoint, long now, Usage usage, Ending ending, long took) {
    endpoint.reviewCrowds(usage);
    boolean isAnswer = ending == Ending.ANSWER;
    boolean isShort = shortage != null || !asConnections(endpoint, now, usage).hasRoom();
    boolean isCrowded = endpoint.hasCrowd() || queue != null && queue.peak > 0;
    boolean fillsPool = !isCrowded && (usage.mayHoldConnections() ? !usage.hasRoom() : isShort);
    boolean isFirst = isAnswer && (samples == 0 || samples < FIRST_SAMPLES && !hasRejected(now));
    if (isFirst) {
      firstUntil = now;
    }
    if (isFirst || isAnswer && Math.max(now - took, 0) < firstUntil) {
      learn(now, took, fillsPool);
    }
    long slow = slow();
    endpoint.recent = (endpoint.recent * 7 + Math.min(took, slow * 4)) / 8;
    hasHung = !isAnswer && took > slow;
    // In a partial hang, the room that stuck calls leave can take longer to fill again.
    if (now < Math.min(hangUntil, rejectedAt + took)) {
      hangUntil = now + HANG_LINGERS;
    }
    // A service that usually fills the pool is in a rush, and may answer more slowly than at its start.
    boolean isExcused = isAnswer && usualShortage > USUALLY && took <= patience();
    boolean isSlow = !isExcused && (hasHung || endpoint.recent > slow);
    if (isAnswer && now >= nextSampleAt && !(isSlow && isShort)) {
      learn(now, Math.min(took, slow), fillsPool);
    }
    endpoint.suspectUntil = isSlow ? now + took : 0;
    boolean isNeeded = isShort || endpoint.shortage != null;
    if (isAnswer) {
      endpoint.answeringUntil = isNeeded || endpoint.answerDue != NEVER || usage.isWide() ? now + Math.max(took, slow) : 0;
      endpoint.answeredAt = now;
      endpoint.answerDue = NEVER;
    }
    // A crowd of slow calls has been served, so the next one may wait again.
    if (isAnswer && endpoint.hasCrowd() && !endpoint.isRejected && usage.own() + usage.ownWaiting() == 0) {
      endShortage(endpoint);
      endpoint.endCrowds();
    }
    if (isExcused || !isSlow && took <= slow) {
      endpoint.isExtended = isNeeded;
      shortenShortage(endpoint, now, took, usage.endpoint() + 1);
      endpoint.isRejected = false;
      earlierPromptAt = siblingPromptAt(endpoint);
      latestPromptAt = now;
      endpoint.promptAt = now;
    } else if (isSlow && (endpoint.promptAt == latestPromptAt || endpoint.promptAt == earlierPromptAt)) {
      latestPromptAt = siblingPromptAt(endpoint);
      earlierPromptAt = NEVER;
    }
  }

  private boolean mayFill(long now, Role role) {
    boolean isNew = samples == 0 && (role == Role.JOB || hasFilledAtOnce && now < firstCallAt + patience());
    return role != Role.SERVER && !hasHung && (isNew || usualShortage > USUALLY);
  }

  private void followStart(long now, Usage usage) {
    if (firstCallAt == NEVER) {
      firstCallAt = now;
    }
    hasFilledAtOnce |= now < firstCallAt + AGENT_WAIT && !usage.hasRoom();
  }

  private boolean hasRejected(long now) {
    return nextSampleAt > now + SAMPLE_EVERY;
  }

  long slow() {
    return Math.max(usual * SLOW_FACTOR, SLOW_MIN);
  }

  private void followQueue(Endpoint endpoint, long now, Usage usage) {
    endpoint.reviewCrowds(usage);
    if (queue == null || usage.own() < usage.workers() && usage.ownWaiting() == 0 && !hasShortage(endpoint)) {
      queue = new ReserveQueue(now);
    }
    queue.follow(now, usage);
  }

  /**
   * In a crowd, the size may be that of a connection pool. So a name that does not answer leaves room to a healthy sibling,
   * unless its calls are a fan-out, which ends by itself.
   */
  private boolean passesInCrowd(Endpoint endpoint, long now, Usage usage) {
    // Calls add up during any long wait, so a crowd must show early.
    boolean begins = usage.isCrowded() && (endpoint.shortage == null || now < endpoint.shortage.since + late());
    Crowd crowd = endpoint.isRejected ? null : endpoint.joinCrowd(usage, begins);
    if (crowd == null) {
      return false;
    }
    long since = Math.min(shortage == null ? now : shortage.since, endpoint.shortage == null ? now : endpoint.shortage.since);
    crowd.isOvertaken |= siblingPromptAt(endpoint) > since + slow();
    crowd.isFanOut |= !usage.isScoped() && queue.hasSettled(now, usage, late());

    // The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
    boolean isAnswering = keepsUp(endpoint, now) && endpoint.answeredAt > queue.since + slow();
    boolean areSiblingsStuck = now >= since + late() && usage.own() > usage.endpoint();
    boolean hasHealthySibling = crowd.isOvertaken || hasSibling(endpoint, now) && !areSiblingsStuck;
    return isAnswering || !hasHung && (crowd.isFanOut || !hasHealthySibling);
  }

  /** Quick answers do not count, because they also come while some of the calls hang. */
  private boolean passesAsSlowFanOut(Endpoint endpoint, long now, Usage usage) {
    if (hasHung || endpoint.isRejected) {
      return false;
    }
    boolean isSlow = endpoint.answeringUntil > endpoint.answeredAt + slow();
    if (usage.isWide() && isSlow && keepsUp(endpoint, now)) {
      fanOutUntil = endpoint.answeringUntil;
      return true;
    }
    // Its siblings must not be left without room.
    return usage.endpoint() == 0 && now < fanOutUntil;
  }

  /** Returns whether the name's latest answer is fresh, and took at most twice as long as a late call. */
  private boolean keepsUp(Endpoint endpoint, long now) {
    return now < endpoint.answeringUntil && endpoint.answeringUntil <= endpoint.answeredAt + late() * 2;
  }

  /** Returns the use that counts against a name. */
  private Usage count(Endpoint endpoint, long now, Usage others) {
    Usage usage = now < endpoint.answeringUntil ? others : asConnections(endpoint, now, others);
    // If all services together exceed the workers, each gets its share as if it were alone.
    return usage.total() + usage.waiting() >= usage.workers() ? usage.alone() : usage;
  }

  /** Programs have stated their connections as the size. A locked table must then leave some to its siblings. */
  private Usage asConnections(Endpoint endpoint, long now, Usage usage) {
    return usage.mayHoldConnections() && hasSibling(endpoint, now) ? usage.withParallelCalls() : usage;
  }

  /** A name that has just been slow does not get the last worker, and a busy one leaves the last of the share to a sibling. */
  private Share share(Endpoint endpoint, long now, Usage usage) {
    boolean isBusy = usage.endpoint() > 0 || usage.own() > 0 && now < endpoint.suspectUntil;
    boolean isPrompt = endpoint.isExtended && isWithin(endpoint.promptAt, slow(), now);
    boolean leavesOne = isBusy && !isPrompt && hasSibling(endpoint, now);
    return new Share(endpoint.asSuspect(now, usage).withMore(leavesOne ? 1 : 0), endpoint.isExtended || !isBusy);
  }

  /** Returns the service's shortage if no sibling has room either, and otherwise that of the name. */
  private Shortage beginShortage(Endpoint endpoint, long now, Usage usage) {
    Shortage own = endpoint.shortage;
    endpoint.shortage = own != null && now < own.endsAt ? new Shortage(own.since, own.lastSent) : new Shortage(now, now);
    if (endpoint.asSuspect(now, usage).hasRoom()) {
      return endpoint.shortage;
    }
    if (shortage == null) {
      shortage = new Shortage(now, now);
    }
    return shortage;
  }

  private void shortenShortage(Endpoint endpoint, long now, long took, int held) {
    Shortage own = endpoint.shortage;
    long since = own != null && now < own.endsAt ? afterAnswer(own.since, now, took, held) : NEVER;
    endShortage(endpoint);
    if (since != NEVER) {
      endpoint.shortage = new Shortage(since, own.lastSent, Math.min(own.endsAt, now + SLOW_MIN));
    }
  }

  private void endShortage(Endpoint endpoint) {
    // A volatile write costs far more than a read.
    if (hasShortage(endpoint)) {
      shortage = null;
      endpoint.shortage = null;
    }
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

  private long late() {
    return Math.max(usual * LATE_FACTOR, LATE_MIN);
  }

  long patience() {
    return Math.max(late(), PATIENCE_MIN);
  }

  private void learn(long now, long took, boolean isShort) {
    samples = Math.min(samples + 1, SAMPLES_MAX);
    usual = (usual * (samples - 1) + took) / samples;
    usualShortage += ((isShort ? 1 : 0) - usualShortage) / samples;
    nextSampleAt = now + SAMPLE_EVERY;
  }
}
