package breakerd;

import breakerd.Outcome.Result;
import breakerd.Protocol.Decision;
import breakerd.Protocol.Limits;
import breakerd.Protocol.Mode;
import breakerd.Protocol.Rejection;
import breakerd.Protocol.Terms;
import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Wire;
import breakerd.internal.cache.FallbackStore;
import breakerd.internal.call.ClientQueue;
import breakerd.internal.call.StreamHistory;
import breakerd.internal.choose.Balancer;
import breakerd.internal.outcome.ClientErrors;
import breakerd.internal.outcome.OutcomeLines;
import breakerd.internal.pool.Reserve;
import breakerd.internal.repeat.RetryBudget;
import java.util.Arrays;
import java.util.Locale;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** The decision for one service, and what has happened since the last batch. */
final class Tally implements Grant.Ledger, Outbox.Source {
  /** Calls of a batch that are timed, and durations in one line. */
  private static final int TIMED_MAX = 32;

  /** After this many failures in a row, the copy of the decision may be outdated. */
  private static final int UNCONFIRMED_MAX = 10;

  private static final long MILLISECOND = 1_000_000;

  /** How long the state of an unused, closed service stays subscribed. Addresses come and go. */
  private static final long WATCH_NANOS = 3_600_000 * MILLISECOND;

  final Tallies owner;
  final FallbackStore fallback = new FallbackStore();
  final RetryBudget budget = new RetryBudget();

  /** The process's own count for {@code max_concurrent}. */
  final AtomicLong takenSlots = new AtomicLong();

  volatile Decision decision;

  /** The last known timeout, which still applies without an agent. */
  volatile long timeoutNanos;

  /** Until when calls that a drill has delayed may hold workers. */
  private volatile long drilledUntil = System.nanoTime();

  /** The last known limits, or null. */
  volatile Limits limits;

  /** That of the last decision. */
  volatile PolicyKind policyKind = PolicyKind.DEFAULTS;

  volatile boolean isFullyEnforced = true;

  /** The failures in a row since a call last asked the agent because of them. */
  private volatile int unconfirmed;

  /** The application that claims the service, or empty. */
  volatile String claimant = "";

  /** Whether this connection has sent the claim. The link's lock guards it. */
  boolean isClaimSent;

  /** One for each pool that has called the service. */
  volatile PoolShare[] shares = {};

  /** Null until the first choice. */
  private volatile Balancer balancer;

  private final String name;
  private final Outbox outbox;
  private final AtomicLong allowed = new AtomicLong();
  private boolean isListed;

  /** The decision may not show the result of a probe yet. */
  private boolean hasEndedPermit;

  private long credit;
  private long rejected;
  private long fallbacks;
  private long answered;
  private long policyFallbacks;
  private long policyAnswered;
  private long inFlight;

  // The last timed success.
  private long lastTook = Long.MAX_VALUE;
  private long lastEnded;

  /** The last decision that has begun to count successes. */
  private Decision uncollected;

  // The current run of successes.
  private String ticket = "";
  private long successes;
  private int timed;
  private final StringBuilder durations = new StringBuilder();

  private final StreamHistory streams = new StreamHistory();
  private final ClientQueue clientQueue = new ClientQueue();

  /** The calls of earlier batches, and those with a permit. */
  private long earlierCalls;

  private boolean lastPermitMayRetry = true;

  /** Null without a local breaker. */
  private final LocalCircuit circuit;

  /** The state in the last event. Null before the first state. */
  private State announced;

  private long lastUsed = System.nanoTime();
  private boolean isStateRead;
  private boolean isWatchSent;

  Tally(String name, Tallies owner) {
    this.name = name;
    this.owner = owner;
    outbox = owner.outbox;
    circuit = owner.localBreaker == null ? null : new LocalCircuit(name, owner.localBreaker);
  }

  @Override
  public String name() {
    return name;
  }

  /** Counts a call that needs no permit. Reading the clock costs more than the rest, so only a sample is timed. */
  Grant allow(Terms terms, boolean timesAll) {
    long calls = allowed.incrementAndGet();
    if (calls == 1) {
      list();
    }
    return new Grant(this, terms, calls <= TIMED_MAX || timesAll ? System.nanoTime() : 0, 0);
  }

  Grant allowWaived(HeldSlot loan) {
    return withSlot(allow(Terms.waived(timeoutNanos), true), loan, false);
  }

  /** Returns whether this call must ask the agent, because a tight loop of failures could outrun its decision. */
  boolean claimConfirmation(boolean blocks) {
    if (unconfirmed < UNCONFIRMED_MAX || owner.problem != null || blocks && EventLoops.isCurrentThread()) {
      return false;
    }
    synchronized (this) {
      collectSuccesses();
      boolean isDue = unconfirmed >= UNCONFIRMED_MAX;
      unconfirmed = isDue ? 0 : unconfirmed;
      return isDue;
    }
  }

  Grant allowWithPermit(Line granted, HeldSlot loan) {
    return withSlot(new Grant(this, Terms.of(granted), System.nanoTime(), 1000 * granted.number(1)), loan, true);
  }

  /** Allows a call that the agent has not decided, unless its last limit or the local breaker rejects it. */
  synchronized Grant allowUndecided(boolean isTimed, boolean isAttempt, HeldSlot loan) {
    checkMaxConcurrent(isAttempt, loan);
    Grant grant = isDecidedLocally() ? allow(admitLocally(), true) : allow(Terms.unguarded(timeoutNanos), isTimed);
    return withSlot(grant, loan, false);
  }

  /** Allows a call that cannot wait for its permit, unless the last limit rejects it. */
  synchronized Grant allowWithoutWait(HeldSlot loan) {
    checkMaxConcurrent(false, loan);
    return withSlot(allow(decision == null ? Terms.unguarded(timeoutNanos) : decision.terms(), true), loan, false);
  }

  synchronized Grant allowUnreported(boolean isAttempt, HeldSlot loan) {
    checkMaxConcurrent(isAttempt, loan);
    return withSlot(UnreportedCall.grant(this), loan, true);
  }

  /** Allows a call by the copy of a decision that needs no permits. */
  Grant allowByCopy(Decision copy, boolean isTimed, HeldSlot loan) {
    Grant grant = allow(copy.terms(), isTimed || copy.timesAll());
    return loan == null && maxConcurrent() == 0 ? grant : withSlot(grant, loan, false);
  }

  private Grant withSlot(Grant grant, HeldSlot loan, boolean countsAtRest) {
    grant.slot = new SlotUse(this, loan, countsAtRest);
    return grant;
  }

  private long maxConcurrent() {
    Limits known = limits;
    return known == null ? 0 : known.maxConcurrent();
  }

  private void checkMaxConcurrent(boolean isAttempt, HeldSlot loan) {
    long most = maxConcurrent();
    if (most > 0 && takenSlots.get() >= most && !HeldSlot.covers(loan, this)) {
      if (!isAttempt) {
        countRejection();
      }
      throw reject("max_concurrent", most + (most == 1 ? " call" : " calls") + " in flight (max_concurrent)");
    }
  }

  /** Until a second after a drill's delay, a full pool is the drill's doing. */
  void recordDrillDelay(long nanos) {
    if (nanos > 0) {
      drilledUntil = System.nanoTime() + nanos + 1000 * MILLISECOND;
    }
  }

  RejectedException rejectForPool(String reason) {
    boolean isDrill = System.nanoTime() - drilledUntil < 0;
    return isDrill ? reject("drill", "drill in progress: " + reason) : reject("pool_full", reason);
  }

  /** Returns the rejection for a limit of this process. */
  synchronized RejectedException reject(String code, String reason) {
    State state = state();
    String word = state == State.UNKNOWN ? "closed" : state.name().toLowerCase(Locale.ROOT);
    return new RejectedException(new Rejection(name, word, code, "own", null, reason), 0);
  }

  Mode mode() {
    return limits == null ? owner.defaultMode(name) : limits.mode();
  }

  void followLimits(Limits next, Reserve.Learned learned) {
    limits = next;
    for (PoolShare share : shares) {
      share.pool.adopt(share, learned);
    }
  }

  Balancer balancer() {
    if (balancer == null) {
      synchronized (this) {
        balancer = balancer == null ? new Balancer(name, outbox) : balancer;
      }
    }
    return balancer;
  }

  PoolShare shareOf(Pool pool) {
    PoolShare[] known = shares;
    for (PoolShare share : known) {
      if (share.pool == pool) {
        return share;
      }
    }
    synchronized (this) {
      if (shares == known) {
        PoolShare[] extended = Arrays.copyOf(known, known.length + 1);
        extended[known.length] = new PoolShare(owner.serviceShare(pool, name), this);
        shares = extended;
      }
    }
    return shareOf(pool);
  }

  private boolean isDecidedLocally() {
    return circuit != null && owner.problem != null && decision == null;
  }

  private Terms admitLocally() {
    try {
      return circuit.admit(System.nanoTime(), timeoutNanos);
    } finally {
      announce();
    }
  }

  private void recordLocally(Terms terms, Result result, long tookNanos) {
    boolean hasOpened = circuit.record(System.nanoTime(), terms, result, tookNanos);
    if (isDecidedLocally()) {
      announce();
    }
    if (hasOpened) {
      // Listeners learn of the end of the wait without a call.
      CompletableFuture.delayedExecutor(owner.localBreaker.waitTime().toNanos(), TimeUnit.NANOSECONDS, Runnable::run)
          .execute(this::announce);
    }
    // Nested guards count for the deeper name, so an ancestor would otherwise see only its failures.
    for (int end = name.lastIndexOf('/'); end > 0 && result == Result.SUCCESS; end = name.lastIndexOf('/', end - 1)) {
      Tally ancestor = owner.find(name.substring(0, end));
      if (ancestor != null) {
        synchronized (ancestor) {
          ancestor.circuit.resetFailures();
        }
      }
    }
  }

  synchronized void discardLocalState() {
    if (circuit != null) {
      circuit.restart();
    }
  }

  synchronized void follow(Decision next) {
    policyKind = next.policyKind();
    isFullyEnforced = next.isFullyEnforced();
    decision = next;
    timeoutNanos = next.terms().timeoutNanos();
    if (circuit != null) {
      circuit.follow(next.state());
    }
    announce();
  }

  synchronized void forget() {
    decision = null;
    isWatchSent = false;
    lastPermitMayRetry = true;
  }

  /** Returns the state, and keeps it subscribed while the service is in use. */
  synchronized State readState() {
    isStateRead = true;
    return state();
  }

  synchronized void noteUse() {
    lastUsed = System.nanoTime();
  }

  synchronized boolean isInUse() {
    return System.nanoTime() - lastUsed < WATCH_NANOS || announced != null && announced != State.CLOSED;
  }

  /** Returns true once for each missing decision whose state somebody wants. */
  synchronized boolean needsWatch() {
    boolean isDue = decision == null && !isWatchSent && (isStateRead || !owner.listeners.isEmpty()) && isInUse();
    isWatchSent |= isDue;
    return isDue;
  }

  /** Tells the listeners if the state has changed. The first state and an unknown one are no change. */
  synchronized void announce() {
    State state = state();
    if (state == State.UNKNOWN) {
      return;
    }
    if (announced != null && state != announced) {
      owner.listeners.changed(name, announced, state);
    }
    announced = state;
  }

  private State state() {
    return isDecidedLocally() ? circuit.state(System.nanoTime()) : decision == null ? State.UNKNOWN : decision.state();
  }

  @Override
  public synchronized void earnRetry() {
    earlierCalls++;
  }

  synchronized boolean spendRetry() {
    boolean mayRetry = decision != null ? decision.terms().mayRetry() && decision.terms().share() > 0
        : isDecidedLocally() ? state() == State.CLOSED : lastPermitMayRetry;
    return mayRetry && budget.spend(earlierCalls + allowed.get());
  }

  /** Returns whether a call is within the share, or must ask the agent although the share is zero. */
  synchronized boolean selects(long share) {
    boolean mustAsk = share == 0 && hasEndedPermit;
    hasEndedPermit = false;
    credit = credit % Wire.ALL_CALLS + share;
    return credit >= Wire.ALL_CALLS || mustAsk;
  }

  synchronized void countRejection() {
    rejected++;
    list();
  }

  synchronized void countFallback(Agent.Fallback kind, boolean hasAnswered) {
    if (kind == Agent.Fallback.POLICY) {
      policyFallbacks++;
      policyAnswered += hasAnswered ? 1 : 0;
    }
    fallbacks++;
    answered += hasAnswered ? 1 : 0;
    list();
  }

  @Override
  public synchronized void addInFlight(int calls) {
    inFlight += calls;
    list();
  }

  /** Repeats the count of calls in flight. They age only while the agent knows that this process runs. */
  synchronized void confirmInFlight() {
    if (inFlight > 0) {
      list();
    }
  }

  @Override
  public boolean isCurrent(Terms terms) {
    if (terms.isLocal()) {
      synchronized (this) {
        return circuit.isCurrent(terms);
      }
    }
    Decision current = decision;
    if (current == null || !terms.isPermit()) {
      return current == null || current.terms().ticket().equals(terms.ticket());
    }
    return !current.rejection().state().equals("forced_open");
  }

  @Override
  public boolean isRecovering() {
    Decision current = decision;
    String state = current == null ? "" : current.rejection().state();
    return state.equals("half_open") || state.equals("ramping");
  }

  @Override
  public Terms termsWithoutPermit() {
    Decision current = decision;
    return current == null ? Terms.unguarded(timeoutNanos) : current.terms();
  }

  @Override
  public StreamHistory streams() {
    return streams;
  }

  @Override
  public ClientQueue clientQueue() {
    return clientQueue;
  }

  @Override
  public void report(Terms terms, Outcome outcome, long tookNanos) {
    Decision current = decision;
    if (outcome.result() != Result.SUCCESS || tookNanos != 0 || current == null || current.terms() != terms) {
      record(terms, outcome, tookNanos);
    } else if (current.successes().incrementAndGet() == 1) {
      // Only the first untimed success of a run takes the lock, for which all callers would contend.
      expectSuccesses(current);
    }
  }

  private synchronized void expectSuccesses(Decision counting) {
    if (uncollected != counting) {
      collect(uncollected);
      uncollected = counting;
    }
    list();
  }

  /** Precedes each other outcome and each batch, so that outcomes keep their order. */
  private void collectSuccesses() {
    collect(uncollected);
    // The first success of its run may still wait for the lock.
    collect(decision);
  }

  private void collect(Decision counting) {
    if (counting != null && counting.successes().get() > 0) {
      long calls = counting.successes().getAndSet(0);
      inFlight -= calls;
      unconfirmed = 0;
      succeeded(counting.terms().ticket(), calls, 0);
    }
  }

  private synchronized void record(Terms terms, Outcome outcome, long tookNanos) {
    collectSuccesses();
    if (!isListed) {
      list();
    }
    hasEndedPermit |= terms.isPermit();
    inFlight -= terms.isPermit() ? 0 : 1;
    Result result = outcome.result();
    if (terms.isPermit()) {
      earlierCalls += result == Result.CANCELLED ? 0 : 1;
      lastPermitMayRetry = terms.mayRetry();
    } else if (terms.isLocal()) {
      boolean isExcused = outcome.kind().equals(ClientErrors.POOL_TIMEOUT.kind()) && System.nanoTime() - lastEnded < tookNanos;
      recordLocally(terms, isExcused ? Result.CANCELLED : result, tookNanos);
    }
    if (result == Result.FAILURE || result == Result.TIMEOUT) {
      unconfirmed = Math.min(unconfirmed + 1, UNCONFIRMED_MAX);
    } else if (result == Result.SUCCESS) {
      unconfirmed = 0;
    }
    if (result == Result.FAILURE || terms.isPermit() && result == Result.SUCCESS) {
      streams.forgetHang();
    }
    if (result == Result.SUCCESS && tookNanos != 0) {
      lastTook = tookNanos;
      lastEnded = System.nanoTime();
    }
    if (result == Result.SUCCESS && !terms.isPermit()) {
      succeeded(terms.ticket(), 1, tookNanos);
      return;
    }
    // Outcomes keep their order, because consecutive failures matter.
    endRun();
    outbox.append(new Outbox.Entry(name, outcome, 1, OutcomeLines.report(name, terms.ticket(), outcome, tookNanos)),
        terms.isPermit());
    if (terms.isPermit() || outcome.isFailure() || result == Result.ABANDONED) {
      outbox.sendNow();
    }
  }

  /** Ends the batch, and returns the line with its counts. */
  @Override
  public synchronized String drain() {
    collectSuccesses();
    endRun();
    long calls = allowed.getAndSet(0);
    inFlight += calls;
    earlierCalls += calls;
    noteUse();
    long withService = Math.max(inFlight - clientQueue.callsHeldBack(), 0);
    final String line = Wire.line("used", name, calls, rejected, withService, fallbacks, answered,
        fallback.isUsed() ? 1 : 0, policyFallbacks, policyAnswered);
    rejected = 0;
    fallbacks = 0;
    answered = 0;
    policyFallbacks = 0;
    policyAnswered = 0;
    isListed = false;
    return line;
  }

  private synchronized void list() {
    if (!isListed) {
      isListed = true;
      outbox.enlist(this);
    }
  }

  /** Whether a call was dropped right after its start, or right after a later call was answered, which excuses one. */
  @Override
  public synchronized boolean isHedged(long tookNanos) {
    if (tookNanos < 5 * MILLISECOND) {
      return true;
    }
    boolean isLoser = System.nanoTime() - lastEnded < MILLISECOND && lastTook < tookNanos;
    lastTook = Long.MAX_VALUE;
    return isLoser;
  }

  private void succeeded(String of, long calls, long tookNanos) {
    if (!of.equals(ticket) || tookNanos != 0 && timed == TIMED_MAX) {
      endRun();
      ticket = of;
    }
    successes += calls;
    if (tookNanos != 0) {
      durations.append(timed++ == 0 ? "" : ",").append(tookNanos / 1000);
    }
  }

  private void endRun() {
    if (successes > 0) {
      String line = Wire.line("succeeded", name, ticket, successes, durations);
      outbox.append(new Outbox.Entry(name, Outcome.SUCCESS, successes, line), false);
    }
    successes = 0;
    timed = 0;
    durations.setLength(0);
  }
}
