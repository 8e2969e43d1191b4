package breakerd;

import breakerd.Attempt.Allowed;
import breakerd.Attempt.Refused;
import breakerd.Attempt.Source;
import breakerd.Protocol.Decision;
import breakerd.Protocol.Limits;
import breakerd.Protocol.Permits;
import breakerd.Protocol.Progress;
import breakerd.Protocol.Rejection;
import breakerd.internal.base.Futures;
import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Warning;
import breakerd.internal.base.Wire;
import breakerd.internal.cache.FallbackStore;
import breakerd.internal.call.Ended;
import breakerd.internal.call.Gate;
import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Weight;
import breakerd.internal.choose.WeightFeed;
import breakerd.internal.link.Connection;
import breakerd.internal.link.OpenClients;
import breakerd.internal.link.OwnReports;
import breakerd.internal.link.Question;
import breakerd.internal.link.ServedNames;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.Server;
import breakerd.internal.repeat.RetryBudget;
import breakerd.internal.repeat.RetryWatches;
import java.lang.System.Logger.Level;
import java.util.ArrayDeque;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.TreeMap;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/** Decides calls by its copies of the agent's decisions, and asks the agent for permits. */
final class Link implements Agent, Connection.Listener {
  private static final System.Logger LOG = System.getLogger("breakerd");
  private static final int QUESTIONS_MAX = 65_536;

  /** Runs the continuations of asynchronous callers, which must not stall the connection. */
  static final Executor CONTINUATIONS = Threads.pool("breakerd-permits",
      Math.max(Runtime.getRuntime().availableProcessors(), 4), QUESTIONS_MAX + WaitQueues.CALLS_MAX,
      new ThreadPoolExecutor.CallerRunsPolicy());

  private final Tallies tallies;
  private final Outbox outbox;
  private final PoolReports reports;
  private final OwnReports ownReports;
  private final ServedNames served;
  private final WaitQueues queues;
  private final Connection connection;
  private final RetryWatches retryWatches = new RetryWatches();
  private final Thread atExit = new Thread(null, this::flush, "breakerd-flush", 0, false);
  private final long deadlineNanos;

  /** Unanswered, in order. */
  private final Queue<Question> questions = new ArrayDeque<>();

  private final AtomicLong unguarded = new AtomicLong();
  private final Warning refusal = new Warning();
  private final AtomicBoolean hasWarned = new AtomicBoolean();

  /** From a connection's first heartbeat to its end. */
  private volatile boolean isConnected;

  private Link(BreakerClient.Options options, Tallies tallies) {
    this.tallies = tallies;
    reports = new PoolReports(tallies);
    queues = new WaitQueues(tallies, reports, this::attempt);
    outbox = tallies.outbox;
    ownReports = new OwnReports(outbox);
    served = new ServedNames(outbox);
    connection = new Connection(options, outbox, this);
    deadlineNanos = options.deadline().toNanos();
  }

  static Link start(BreakerClient.Options options, Tallies tallies) {
    Link link = new Link(options, tallies);
    Threads.daemon("breakerd", link.connection).start();
    OpenClients.add(link);
    unlessExiting(() -> Runtime.getRuntime().addShutdownHook(link.atExit));
    return link;
  }

  @Override
  public Grant acquire(Service service, long sampled, Grant enclosing, HeldSlot loan, RequestHistory request) {
    Worker worker = enter(service, tallies.pool(service.isAsynchronous), enclosing, request);
    if (worker.decided != null) {
      worker.await();
    }
    Grant grant = null;
    try {
      grant = decide(service, admitted(worker), loan, sampled);
      return grant;
    } finally {
      assign(worker, loan, grant);
    }
  }

  @Override
  public CompletableFuture<Grant> acquireAsync(
      Service service, long sampled, Grant enclosing, HeldSlot loan, RequestHistory request, CompletableFuture<?> caller) {
    Worker worker = enter(service, tallies.pool(!(caller instanceof BlockedCaller)), enclosing, request);
    Supplier<CompletableFuture<Grant>> decide = () -> decideAsync(service, admitted(worker), loan, sampled, caller);
    CompletableFuture<Grant> granted;
    if (worker.decided == null) {
      granted = Futures.start(decide).toCompletableFuture();
    } else {
      caller.whenComplete((permit, error) -> worker.share.pool.stopWaiting(worker));
      granted = resumeAfter(worker.decided, caller, decide);
    }
    return granted.whenComplete((grant, error) -> assign(worker, loan, grant));
  }

  private static CompletableFuture<Grant> resumeAfter(
      CompletableFuture<Void> wait, CompletableFuture<?> caller, Supplier<CompletableFuture<Grant>> next) {
    return wait.thenComposeAsync(
        done -> caller.isDone() ? CompletableFuture.failedFuture(new CancellationException()) : next.get(), CONTINUATIONS);
  }

  @Override
  public void admit(Waiter waiter) {
    waiter.isContinuing = progressOf(waiter.service) != null;
    queues.admit(waiter);
  }

  @Override
  public CompletableFuture<Grant> admitAtOnce(Waiter waiter) {
    Service service = waiter.service;
    waiter.pool = tallies.pool(service.isAsynchronous);
    if (queues.hasCallsTo(service.name) || waiter.pool.hasWaitingCalls(queues.shareOf(waiter))) {
      return CompletableFuture.completedFuture(null);
    }
    return attempt(waiter).thenApply(attempt -> attempt instanceof Allowed allowed ? allowed.grant() : null);
  }

  private CompletableFuture<Attempt> attempt(Waiter waiter) {
    Service service = waiter.service;
    return service.choice == null ? attempt(waiter, service)
        : ChoiceAdmission.attempt(service, target -> attempt(waiter, target));
  }

  private CompletableFuture<Attempt> attempt(Waiter waiter, Service target) {
    PoolShare use = tallies.of(target).shareOf(waiter.pool);
    reports.noteCall(use);
    Worker worker = use.pool.enter(use, waiter.enclosing, true, waiter, waiter.permit.request);
    HeldSlot offered = waiter.permit.offeredSlot();
    HeldSlot loan = offered != null && offered.lendToAttempt(waiter) ? offered : null;
    return decideAttempt(waiter, target, worker, loan).handle((attempt, error) -> {
      boolean isDisplaced = loan != null && !loan.confirm(waiter);
      Grant grant = attempt instanceof Allowed allowed ? allowed.grant() : null;
      assign(worker, isDisplaced ? null : loan, grant);
      if (error != null) {
        throw new CompletionException(Futures.unwrap(error));
      } else if (isDisplaced && grant != null) {
        grant.slot.dropLoan();
        grant.settle(Ended.UNUSED);
        return new Refused(use.tally.reject("max_concurrent", "another call uses the outer guard's slot"), Source.CLIENT);
      }
      return attempt;
    });
  }

  private CompletableFuture<Attempt> decideAttempt(Waiter waiter, Service target, Worker worker, HeldSlot loan) {
    PoolShare use = worker.share;
    Decision decision = use.tally.decision;
    if (worker.phase == Worker.Phase.REJECTED) {
      Source source = worker.wouldWait ? Source.PATIENCE : Source.RESERVE;
      return CompletableFuture.completedFuture(new Refused(rejectForPool(use), source));
    } else if (!waiter.service.usesBreaker()) {
      return CompletableFuture.completedFuture(attemptOf(waiter, use, loan, Line.NONE));
    } else if (decision != null && decision.allowsAll() && !use.tally.claimConfirmation(false)) {
      Grant grant = use.tally.allowByCopy(decision, use.isTight(), loan);
      return CompletableFuture.completedFuture(new Allowed(grant, false));
    }
    Question question =
        ask(use.tally, Protocol.acquire(use.tally.name(), 0, waiter.waitMicros(), false, ticketOf(loan), progressOf(target)));
    if (question.answer.getNow(null) == Line.NONE) {
      return question.answer.thenApply(answer -> attemptOf(waiter, use, loan, answer));
    }
    question.startTimer();
    return question.answer.thenApplyAsync(answer -> attemptOf(waiter, use, loan, answer), Threads.SCHEDULER);
  }

  private Attempt attemptOf(Waiter waiter, PoolShare use, HeldSlot loan, Line answer) {
    if (answer.isPoolWait()) {
      return new Refused(use.tally.rejectForPool("slow calls hold too many workers, and the rest are reserved"), Source.PATIENCE);
    }
    try {
      Grant grant = waiter.service.usesBreaker() ? grant(use, loan, answer, true) : use.tally.allowUnreported(true, loan);
      return new Allowed(grant, waiter.service.usesBreaker() && !grant.terms.isPermit());
    } catch (RejectedException rejected) {
      if (!answer.text(0).equals("rejected")) {
        return new Refused(rejected, rejected.code().equals("local_breaker") ? Source.LOCAL_BREAKER : Source.CLIENT);
      }
      return new Refused(rejected, Source.AGENT);
    }
  }

  @Override
  public Balancer balancer(Service service) {
    return tallies.of(service).balancer();
  }

  @Override
  public CompletableFuture<Void> requestWeights(WeightFeed feed, int offered) {
    // The first heartbeat arrives before the first answer.
    return !isConnected && tallies.problem == null ? sync().thenCompose(answer -> subscribe(feed, offered))
        : subscribe(feed, offered);
  }

  private CompletableFuture<Void> subscribe(WeightFeed feed, int offered) {
    CompletableFuture<Void> begun = feed.offer(offered, System.nanoTime());
    if (begun != null) {
      sync().thenRun(() -> begun.complete(null));
    }
    return feed.answered;
  }

  private CompletableFuture<Line> sync() {
    Question question = ask(null, "sync\n");
    question.startTimer();
    return question.answer;
  }

  @Override
  public Weight weightByBreaker(String endpoint) {
    Tally tally = tallies.find(endpoint);
    Decision decision = tally == null ? null : tally.decision;
    if (decision == null) {
      return tallies.problem == null ? Weight.GUARDED : Weight.FULL;
    }
    return decision.terms().share() == 0 ? Weight.REJECTING : Weight.GUARDED;
  }

  @Override
  public void noteEndpointCall(Service service) {
    tallies.of(service).earnRetry();
    knownState(service);
  }

  @Override
  public void handOut(Permit permit) {
    PermitWatch.add(permit);
  }

  @Override
  public void useServer(Server server) {
    tallies.useServer(server);
  }

  @Override
  public void useServicePool(String service, int size) {
    tallies.useServicePool(service, size);
  }

  private Worker enter(Service service, Pool pool, Grant enclosing, RequestHistory request) {
    PoolShare share = tallies.of(service).shareOf(pool);
    if (!share.hasVirtualThreads && tallies.isOnFreeVirtualThread()) {
      share.hasVirtualThreads = true;
    }
    reports.noteCall(share);
    return service.gate == Gate.HONOURED ? pool.enterUnchecked(share, enclosing, request)
        : pool.enter(share, enclosing, !service.isAsynchronous, null, request);
  }

  /** Throws if the pool has rejected the call. */
  private PoolShare admitted(Worker worker) {
    PoolShare share = worker.share;
    if (worker.phase == Worker.Phase.REJECTED) {
      reports.noteRejection(share);
      throw rejectForPool(share);
    }
    return share;
  }

  private static RejectedException rejectForPool(PoolShare share) {
    int workers = share.pool.size.workers();
    int connections = share.service.connections.size;
    String held = share.pooled.isBeyondShare()
        ? Math.min(share.pool.usage(share).endpoint(), connections) + " of " + connections + " connections"
        : Math.min(share.pool.heldWithQueued(), workers) + " of " + workers + " workers";
    return share.tally.rejectForPool("slow calls hold " + held + ", and the rest are reserved");
  }

  /** Gives the worker to the call, or returns it and the loan if there is no grant. */
  private static void assign(Worker worker, HeldSlot loan, Grant grant) {
    if (grant == null) {
      if (loan != null) {
        loan.takeBack();
      }
      worker.share.pool.leave(worker, Outcome.Result.CANCELLED, 0);
    } else {
      grant.worker = worker;
      worker.share.pool.recordSent(worker.share);
    }
  }

  private Grant decide(Service service, PoolShare use, HeldSlot loan, long sampled) {
    if (!service.usesBreaker()) {
      return use.tally.allowUnreported(false, loan);
    }
    Decision decision = use.tally.decision;
    long share = select(service, use.tally, decision, sampled, true);
    return share < 0 || tallies.problem != null ? withoutAsking(service, use, loan, decision, share)
        : awaitPermit(service, use, loan, share);
  }

  /** Like {@link Selection#of}, but only the agent rejects a call that continues its request. */
  private long select(Service service, Tally tally, Decision decision, long sampled, boolean blocks) {
    boolean mustAsk = service.continued != null && service.gate == Gate.BREAKER && decision != null && !decision.allowsAll()
        && progressOf(service) != null;
    return mustAsk ? 0 : Selection.of(service.gate, tally, decision, sampled, blocks);
  }

  /** Returns null unless the call continues its request, and the agent is there to decide it. */
  private Progress progressOf(Service service) {
    boolean applies = service.continued != null && tallies.problem == null;
    return applies ? service.continued.progress(service, System.nanoTime()) : null;
  }

  private Grant withoutAsking(Service service, PoolShare use, HeldSlot loan, Decision decision, long selection) {
    if (selection == Selection.NO_PERMIT) {
      return use.tally.allowByCopy(decision, use.isTight(), loan);
    }
    return selection == Selection.WAIVED ? use.tally.allowWaived(loan) : grantOrWaive(service.gate, use, loan, Line.NONE);
  }

  private Grant awaitPermit(Service service, PoolShare use, HeldSlot loan, long share) {
    Line answer = askForPermit(service, use.tally, loan, share).await();
    while (mustAskAgain(service, answer)) {
      Threads.sleep(answer.poolWaitNanos());
      if (Thread.currentThread().isInterrupted()) {
        throw use.tally.reject("calls_overdue", "the thread was interrupted while it waited for overdue calls");
      }
      answer = askForPermit(service, use.tally, loan, share).await();
    }
    return grantOrWaive(service.gate, use, loan, answer);
  }

  private CompletableFuture<Grant> decideAsync(
      Service service, PoolShare use, HeldSlot loan, long sampled, CompletableFuture<?> caller) {
    Tally tally = use.tally;
    if (!service.usesBreaker()) {
      return CompletableFuture.completedFuture(tally.allowUnreported(false, loan));
    }
    Decision decision = tally.decision;
    long share = select(service, tally, decision, sampled, false);
    if (share < 0 || tallies.problem != null) {
      return CompletableFuture.completedFuture(withoutAsking(service, use, loan, decision, share));
    }
    return awaitPermitAsync(service, use, loan, share, caller);
  }

  private CompletableFuture<Grant> awaitPermitAsync(
      Service service, PoolShare use, HeldSlot loan, long share, CompletableFuture<?> caller) {
    Question question = askForPermit(service, use.tally, loan, share);
    question.startTimer();
    return question.answer.thenComposeAsync(answer -> {
      if (!mustAskAgain(service, answer)) {
        return CompletableFuture.completedFuture(grantOrWaive(service.gate, use, loan, answer));
      }
      CompletableFuture<Void> pause = new CompletableFuture<>();
      pause.completeOnTimeout(null, answer.poolWaitNanos(), TimeUnit.NANOSECONDS);
      caller.whenComplete((permit, error) -> pause.complete(null));
      return resumeAfter(pause, caller, () -> awaitPermitAsync(service, use, loan, share, caller));
    }, CONTINUATIONS);
  }

  private static boolean mustAskAgain(Service service, Line answer) {
    return answer.isPoolWait() && !service.isAsynchronous && service.gate != Gate.HONOURED;
  }

  private static void returnUnused(Tally tally, Line answer) {
    if (answer.text(0).equals("granted")) {
      tally.allowWithPermit(answer, null).settle(Ended.UNUSED);
    }
  }

  private Question askForPermit(Service service, Tally tally, HeldSlot loan, long sampled) {
    boolean isLifted = service.gate == Gate.LIFTED;
    return ask(tally, Protocol.acquire(tally.name(), isLifted ? 0 : sampled, 0, isLifted, ticketOf(loan), progressOf(service)));
  }

  private String ticketOf(HeldSlot loan) {
    return loan == null ? "" : loan.ticket;
  }

  private Grant grantOrWaive(Gate gate, PoolShare use, HeldSlot loan, Line answer) {
    if (answer.text(0).equals("rejected")) {
      // The agent has already waived what it can for a lifted call.
      boolean isWaived = gate != Gate.LIFTED && Rejection.of(answer, 2).isWaivedBy(gate);
      return isWaived ? use.tally.allowWaived(loan) : grant(use, loan, answer, false);
    } else if (!gate.passesTrips()) {
      return grant(use, loan, answer, false);
    }
    try {
      return grant(use, loan, answer, true);
    } catch (RejectedException rejected) {
      if (rejected.rejection.isWaivedBy(gate)) {
        return use.tally.allowWaived(loan);
      }
      use.tally.countRejection();
      throw rejected;
    }
  }

  private Grant grant(PoolShare use, HeldSlot loan, Line answer, boolean isAttempt) {
    switch (answer.text(0)) {
      case "granted":
        use.tally.recordDrillDelay(1000 * answer.number(1));
        return use.tally.allowWithPermit(answer, loan);
      case "rejected":
        if (answer.isPoolWait()) {
          return withoutWait(use, loan);
        }
        use.tally.recordDrillDelay(1000 * answer.number(1));
        throw new RejectedException(Rejection.of(answer, 2), 1000 * answer.number(1));
      case "error":
        refusal.log("breakerd does not guard \"" + use.tally.name() + "\": " + answer.text(1));
        return withoutAnswer(use, loan, isAttempt);
      default:
        return withoutAnswer(use, loan, isAttempt);
    }
  }

  private static Grant withoutWait(PoolShare use, HeldSlot loan) {
    if (use.pool.size.isKnown()) {
      return use.tally.allowWithoutWait(loan);
    }
    use.tally.countRejection();
    throw use.tally.reject("calls_overdue", "earlier calls are overdue, and this one cannot wait for them");
  }

  /** Rejects a call that needs a permit while the copy of the decision is valid. */
  private Grant withoutAnswer(PoolShare use, HeldSlot loan, boolean isAttempt) {
    Tally tally = use.tally;
    Decision decision = tally.decision;
    if (decision != null && (decision.permits() == Permits.REQUIRED || decision.terms().share() == 0)) {
      if (!isAttempt) {
        tally.countRejection();
      }
      throw decision.reject("unconfirmed", "the agent did not grant a permit in time");
    } else if (decision != null && decision.allowsAll()) {
      return tally.allowByCopy(decision, true, loan);
    }
    String why = hasWarned.get() ? null : claimWarning();
    if (why != null) {
      String effect = tallies.localBreaker == null ? "calls are allowed unguarded" : "local breakers decide";
      LOG.log(Level.WARNING, "the breakerd agent is unavailable, so " + effect + ": " + why);
    }
    Grant grant = tally.allowUndecided(use.isTight(), isAttempt, loan);
    unguarded.incrementAndGet();
    return grant;
  }

  /** Returns the problem, unless there is none or it has been logged. */
  private synchronized String claimWarning() {
    String why = tallies.problem;
    return why == null || hasWarned.getAndSet(true) ? null : why;
  }

  private synchronized Question ask(Tally tally, String line) {
    Question question = new Question(connection, deadlineNanos, this::noteSilence, late -> returnUnused(tally, late));
    if (tallies.problem != null || questions.size() >= QUESTIONS_MAX) {
      question.answer.complete(Line.NONE);
    } else {
      questions.add(question);
      outbox.ask(line);
    }
    return question;
  }

  private void noteSilence() {
    if (tallies.problem == null) {
      tallies.problem = Connection.NOT_RESPONDING;
    }
  }

  private synchronized void watch(Tally tally) {
    if (isConnected && tally.needsWatch()) {
      outbox.ask(Wire.line("watch", tally.name()));
    }
  }

  @Override
  public void claim(Service service, String application) {
    Tally tally = tallies.of(service);
    if (!tally.claimant.equals(application)) {
      tally.claimant = application;
      sendClaim(tally);
    }
  }

  private synchronized void sendClaim(Tally tally) {
    if (isConnected && !tally.isClaimSent && !tally.claimant.isBlank()) {
      tally.isClaimSent = true;
      outbox.ask(Wire.line("claim", tally.name(), tally.claimant));
    }
  }

  @Override
  public void serves(String name) {
    served.add(name);
  }

  @Override
  public void receive(Line line) {
    if (tallies.problem != null) {
      tallies.problem = null;
      tallies.all().forEach(Tally::discardLocalState);
    }
    Optional<Tally> tally = Optional.ofNullable(tallies.find(line.text(1)));
    switch (line.text(0)) {
      case "decision" -> tally.ifPresent(found -> found.follow(Decision.of(line)));
      case "fallback" -> tally.ifPresent(found -> found.fallback.follow(FallbackStore.Rule.of(line)));
      case "limits" -> tally.ifPresent(found -> found.followLimits(Limits.of(line), Reserve.Learned.of(line)));
      case "weight", "out", "test", "weights" -> tally.ifPresent(found -> found.balancer().receive(line));
      case "forget" -> tally.ifPresent(Tally::forget);
      case "granted", "rejected", "error", "synced" -> {
        Question question = nextQuestion();
        if (question != null) {
          question.receive(line);
        }
      }
      case "heartbeat" -> {
        PermitWatch.sweep();
        reports.noteHeartbeat();
        ownReports.noteHeartbeat();
        served.noteHeartbeat();
        queues.noteHeartbeat();
        outbox.noteHeartbeat();
        isConnected = true;
        tallies.all().forEach(Tally::confirmInFlight);
        tallies.all().forEach(this::watch);
        tallies.all().forEach(this::sendClaim);
      }
      default -> {}
    }
    if (hasWarned.get() && hasWarned.getAndSet(false)) {
      LOG.log(Level.INFO, "the breakerd agent is available again");
    }
  }

  private synchronized Question nextQuestion() {
    return questions.poll();
  }

  @Override
  public synchronized void lose(String why) {
    boolean isNews = why.equals(Wire.TOO_OLD) && !why.equals(tallies.problem);
    tallies.problem = why;
    isConnected = false;
    if (isNews) {
      // A warning about the agent's absence has not named this cause.
      hasWarned.set(false);
    }
    reports.noteDisconnect();
    ownReports.noteDisconnect();
    served.noteDisconnect();
    queues.noteDisconnect();
    tallies.all().forEach(Tally::forget);
    tallies.all().forEach(Tally::announce);
    tallies.all().forEach(tally -> tally.isClaimSent = false);
    questions.forEach(question -> question.answer.complete(Line.NONE));
    questions.clear();
    outbox.noteDisconnect();
  }

  @Override
  public void noteBackOff() {
    PermitWatch.sweep();
  }

  @Override
  public boolean hasWaitingCalls() {
    return queues.hasCalls();
  }

  @Override
  public boolean isAvailable() {
    return isConnected && tallies.problem == null;
  }

  @Override
  public State knownState(Service service) {
    Tally tally = tallies.of(service);
    tally.noteUse();
    return stateOf(tally);
  }

  @Override
  public Map<String, State> states() {
    Map<String, State> states = new TreeMap<>();
    tallies.all().stream().filter(Tally::isInUse).forEach(tally -> states.put(tally.name(), stateOf(tally)));
    return states;
  }

  @Override
  public PolicyKind policyKind(Service service) {
    return tallies.of(service).policyKind;
  }

  @Override
  public boolean isFullyEnforced(Service service) {
    return tallies.of(service).isFullyEnforced;
  }

  @Override
  public void noteOwnBreakers(Service service, int opened, int rejected) {
    ownReports.note(service.name, opened, rejected);
  }

  private State stateOf(Tally tally) {
    State state = tally.readState();
    if (state == State.UNKNOWN) {
      watch(tally);
    }
    return state;
  }

  @Override
  public Listeners listeners() {
    return tallies.listeners;
  }

  @Override
  public boolean spendRetry(Service service) {
    return tallies.of(service).spendRetry();
  }

  @Override
  public boolean spendEarnedRetry(Service service) {
    Decision decision = tallies.of(service).decision;
    return isAvailable() && decision != null && decision.state() == State.CLOSED && decision.terms().share() > 0
        && retryWatches.watch(service.name).spend(decision.terms().mayRetry());
  }

  @Override
  public RetryBudget retryBudget(Service service) {
    return tallies.of(service).budget;
  }

  @Override
  public RetryWatches retryWatches() {
    return retryWatches;
  }

  @Override
  public FallbackStore fallbacks(Service service) {
    return tallies.of(service).fallback;
  }

  @Override
  public void fellBack(String service, Fallback kind, boolean answered) {
    tallies.named(service).countFallback(kind, answered);
  }

  @Override
  public boolean flush() {
    queues.flush();
    ownReports.flush();
    return ask(null, "sync\n").await() != Line.NONE;
  }

  @Override
  public void close() {
    queues.close();
    flush();
    tallies.listeners.clear();
    connection.close();
    OpenClients.remove(this);
    unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(atExit));
  }

  @Override
  public BreakerClient.Counters counters() {
    return new BreakerClient.Counters(unguarded.get(), outbox.outcomesLost());
  }

  private static void unlessExiting(Runnable changeHook) {
    try {
      changeHook.run();
    } catch (IllegalStateException exiting) {
      LOG.log(Level.DEBUG, "the shutdown has already begun");
    }
  }
}
