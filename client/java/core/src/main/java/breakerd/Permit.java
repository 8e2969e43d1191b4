package breakerd;

import breakerd.Protocol.Terms;
import breakerd.internal.base.Futures;
import breakerd.internal.base.Warning;
import breakerd.internal.call.BodyClock;
import breakerd.internal.call.Ended;
import breakerd.internal.call.Gate;
import breakerd.internal.call.QueueClock;
import breakerd.internal.call.StreamStalls;
import breakerd.internal.call.UploadClock;
import breakerd.internal.outcome.Classifier;
import breakerd.internal.outcome.IgnoredStatuses;
import breakerd.internal.outcome.Marks;
import breakerd.internal.repeat.WatchedCall;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/**
 * The permission to make one call. Report the call's outcome on every code path. A permit without a report counts as cancelled
 * once it is garbage-collected.
 *
 * <p>If a permit is acquired inside the call of another permit for the same service, a parent or an endpoint, the two share one
 * decision of the agent, so that the call takes one probe or slot and counts once. The inner permit reports a failure at once.
 * It passes any other outcome to the outer permit, because the outer call may still fail.
 */
public final class Permit {
  /** How long an open stream or body may hold the permit of a recovering service. */
  private static final long STREAM_WAIT_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** How many inner calls in a row may fail after this permit has saved them from a rejection. */
  private static final int WAIVED_FAILURES_MAX = 10;

  private static final Warning NO_RESULT = new Warning();
  private static final AtomicBoolean HAS_WARNED_OF_LOOP = new AtomicBoolean();

  /** How long a drill delays the call. */
  long waitNanos;

  /** Null outside of a {@link PolicyFallback}. */
  final InnerCalls observer;

  /** Null outside of a {@link RequestScope}. */
  final RequestHistory request;

  /** Null unless the service has {@link Retries} or repeatable calls. */
  final WatchedCall watchedCall;

  /** The attempt of a repeatable call that this permit allows, or inside which it was acquired. Otherwise it is null. */
  final CallAttempt attempt;

  /** Null unless a stream has shared this permit. */
  volatile StreamStalls innerStreams;

  private Service service;

  /** The nearest permit around this one, of any service, and the nearest related one. */
  private Permit enclosing;

  private Permit outer;
  private Terms terms;
  private long began;
  private boolean borrows;
  private boolean isLent;
  private boolean hasInnerFailure;
  private boolean hasEnded;
  private boolean hasStalled;
  private boolean isDeferred;
  private boolean mayBeQuiet;
  private boolean hasWaited;
  private boolean wasLastInnerWaived;
  private int waivedFailures;

  /** Whether an inner call has waited for a permit. This one then keeps no grant between inner calls. */
  private boolean yields;

  // What a permit lends: its grant, the unreported outcome of the last inner call, and the share that selected a call
  // whose grant was returned unused.
  private Grant grant;
  private Ended pending;
  private long sampled;

  // Slots of max_concurrent: the slot that this guard keeps, the one that an outer guard offers, and the one borrowed from it.
  private HeldSlot kept;
  private HeldSlot offered;
  private HeldSlot loan;
  private boolean hasInnerGuards;

  /** Null unless a load balancer chooses the call's instances. */
  private volatile Route route;

  /** Null unless a stream is expected. */
  private String streamMethod;

  /** Null unless an HTTP guard holds this permit. */
  private String coveredHost;

  private Provisional provisional;
  private PermitWatch dropWatch;

  /** Null until an upload has begun. */
  private UploadClock upload;

  /** Null until a response has begun. */
  private BodyClock body;

  /** Null until the call has asked an HTTP client's bounded pool for a connection. */
  private QueueClock queue;

  /** Whether its latest request has failed on a connection that had died while it was idle. */
  private boolean hasMetDeadConnection;

  /** The outcome so far of a call that may stay open. */
  private record Provisional(Ended call, long since) {}

  /** Allows no call, and only passes an observer to the guards inside it. */
  Permit(Service service, Permit enclosing, InnerCalls observer) {
    this.service = service;
    this.enclosing = enclosing;
    this.observer = observer;
    request = RequestScope.current(enclosing);
    watchedCall = null;
    attempt = attemptAround(enclosing);
    hasEnded = true;
  }

  /** Borrows a grant if it can. Otherwise the permit needs one from {@link #adopt}. */
  private Permit(Service service) {
    this.service = service;
    enclosing = EnclosingGuards.innermost();
    observer = enclosing == null ? null : enclosing.observer;
    request = RequestScope.current(enclosing);
    attempt = service.choice != null && service.choice.attempt != null ? service.choice.attempt : attemptAround(enclosing);
    // Neither an outer permit nor its request takes a second attempt past a limit.
    final boolean isSecond = service.isSecondAttempt();
    final boolean mayBeHonoured = borrow() && !isSecond;
    if (request != null && !isSecond && this.service.continued == null && service.usesBreaker() && request.countCall(service)) {
      this.service = this.service.continuing(request);
    }
    watchedCall = service.beginWatchedCall(outer == null ? null : outer.watchedCall);
    if (borrows) {
      useBorrowed(mayBeHonoured);
    }
  }

  /** A loser's function may still start guards. Other work that outlives an attempt does not belong to it. */
  private static CallAttempt attemptAround(Permit enclosing) {
    CallAttempt around = enclosing == null ? null : enclosing.attempt;
    return around != null && (around.outcome() == null || around.hasLost() && enclosing.isOwnAttempt()) ? around : null;
  }

  /** Keeps the lender's grant if it covers this call, and otherwise settles it. */
  private void useBorrowed(boolean mayBeHonoured) {
    if (grant != null && grant.covers(service.name, pending) && !needsOwnGrant()) {
      began = grant.began == 0 ? 0 : System.nanoTime();
      terms = grant.terms;
      if (pending != null) {
        grant.setResting(false);
      }
      pending = null;
      tellObserver(Outcome.SUCCESS);
    } else if (grant != null) {
      long share = grant.terms.isPermit() && !grant.isUsed() && pending == null ? grant.terms.share() : 0;
      grant.settle(Objects.requireNonNullElse(pending, Ended.UNUSED));
      hold(null, null, share);
    }
    if (grant == null && mayBeHonoured) {
      honour();
    }
  }

  private boolean needsOwnGrant() {
    return service.choice != null && !(service.choice.weights().isDone() && service.choice.target(service) == service);
  }

  /** Lets the outer permit cover this call, unless a parallel call uses its slot. */
  private void honour() {
    HeldSlot slot = offeredSlot();
    loan = slot != null && slot.lend(true) ? slot : null;
    if (slot == null || loan != null || !slot.isLimited()) {
      service = service.through(Gate.HONOURED);
    }
  }

  /** Returns the slot of an outer guard that this call may borrow, or null. */
  HeldSlot offeredSlot() {
    return offered == null ? null : offered.nearestKept();
  }

  private HeldSlot borrowSlot() {
    HeldSlot lent = loan;
    loan = null;
    HeldSlot slot = lent == null ? offeredSlot() : null;
    return slot != null && slot.lend(false) ? slot : lent;
  }

  static Permit acquire(Service service) {
    Permit permit = new Permit(service);
    try {
      return permit.grant != null ? permit : permit.adopt(permit.awaitGrant());
    } catch (Waiter.Interrupted interrupted) {
      permit.report(Outcome.CANCELLED);
      throw interrupted;
    } catch (RejectedException rejected) {
      permit.refuse(service, rejected);
      throw rejected;
    }
  }

  static CompletionStage<Permit> acquireAsync(Service service, CompletableFuture<?> caller) {
    Permit permit = new Permit(service);
    if (permit.grant != null) {
      return CompletableFuture.completedFuture(permit);
    }
    return Futures.start(() -> permit.requestGrant(caller))
        .whenComplete((grant, error) -> {
          if (Futures.unwrap(error) instanceof RejectedException rejected) {
            permit.refuse(service, rejected);
          } else if (error != null) {
            permit.report(Outcome.CANCELLED);
          }
        }).thenApply(permit::adopt);
  }

  /**
   * Requests an ordinary permit without waiting. The result is null if the attempt is refused, which is neither announced nor
   * counted.
   */
  static CompletableFuture<Permit> acquireAtOnce(Service service, boolean isBlocking) {
    Permit permit = new Permit(service);
    CompletionStage<Grant> granted = permit.grant != null ? CompletableFuture.completedFuture(null)
        : Futures.start(() -> service.agent.admitAtOnce(new Waiter(permit.service, permit, permit.enclosingCall(), isBlocking)));
    return granted.toCompletableFuture().handle((grant, error) -> {
      if (grant != null) {
        permit.adopt(grant);
      }
      if (permit.grant != null && permit.isOrdinary()) {
        return permit;
      }
      permit.report(Outcome.CANCELLED);
      return null;
    });
  }

  /** Returns false for a probe, and for a call that was saved from a rejection. It is valid when the call begins. */
  boolean isOrdinary() {
    // While failures are tolerated, the permits of a closed breaker have the terms of a probe.
    return !terms.isWaived() && (!terms.isProbe() || service.agent.isClosed(service));
  }

  private Grant awaitGrant() {
    if (service.maxWaitNanos > 0 && !EventLoops.isCurrentThread()) {
      Waiter waiter = new Waiter(service, this, enclosingCall(), true);
      service.agent.admit(waiter);
      return waiter.await();
    } else if (service.maxWaitNanos > 0 && !HAS_WARNED_OF_LOOP.getAndSet(true)) {
      System.getLogger("breakerd").log(Level.WARNING, "breakerd ignores `wait` for blocking calls on an event loop, such as this"
          + " one to \"" + service.name + "\"; use callAsync or acquireAsync");
    }
    return service.choice == null ? acquireFor(service) : ChoiceAdmission.acquire(service, this::acquireFor);
  }

  private Grant acquireFor(Service target) {
    return service.agent.acquire(target, sampled, enclosingCall(), borrowSlot(), request);
  }

  private CompletableFuture<Grant> requestGrant(CompletableFuture<?> caller) {
    if (service.maxWaitNanos == 0) {
      Function<Service, CompletableFuture<Grant>> ask =
          target -> service.agent.acquireAsync(target, sampled, enclosingCall(), borrowSlot(), request, caller);
      return service.choice == null ? ask.apply(service) : ChoiceAdmission.acquireAsync(service, ask);
    }
    Waiter waiter = new Waiter(service, this, enclosingCall(), false);
    waiter.holdsThread = caller instanceof BlockedCaller;
    service.agent.admit(waiter);
    if (!waiter.result.isDone()) {
      caller.whenComplete((value, error) -> waiter.result.cancel(false));
    }
    return waiter.result;
  }

  /** Makes the related outer guards give up their grants, which may be the probe or the slot that this call waits for. */
  void prepareToWait() {
    hasWaited = true;
    Permit inner = this;
    for (Permit other = outer; other != null; inner = other, other = other.outer) {
      if (!inner.borrows) {
        synchronized (other) {
          other.yields = true;
          other.yieldGrant();
        }
      }
    }
  }

  private void yieldGrant() {
    if (yields && !isLent && !hasEnded && grant != null) {
      grant.settle(Objects.requireNonNullElse(pending, Ended.UNUSED));
    }
  }

  /**
   * Reports a call that the caller has given up, for example by cancelling it. If the call had to wait for its permit, a
   * timeout is reported as abandoned, because the caller's deadline was already running during the wait.
   *
   * @param error the exception with which the caller ended the call, or null to report the call as abandoned
   */
  public void reportGivenUp(Throwable error) {
    Outcome outcome = error == null ? Outcome.ABANDONED : Outcome.ofException(Futures.unwrap(error));
    report(hasWaited && outcome.result() == Outcome.Result.TIMEOUT ? Outcome.ABANDONED : outcome);
  }

  /** Returns false if the call is unguarded, or if only the local breaker or an outer permit has allowed it. */
  public boolean isDecidedByAgent() {
    return terms.isPermit() || !terms.ticket().isEmpty();
  }

  /** Runs the call on this thread. Guards inside it share this permit. */
  public <T, E extends Throwable> T run(Action<T, E> call) throws E {
    return EnclosingGuards.within(this, call);
  }

  /** Returns the policy's timeout for the call, if it sets one. */
  public Optional<Duration> timeout() {
    return terms.timeoutNanos() == 0 ? Optional.empty() : Optional.of(Duration.ofNanos(terms.timeoutNanos()));
  }

  /** Returns false while retries could overload the service. */
  public boolean mayRetry() {
    return terms.mayRetry();
  }

  /**
   * Marks the call as a stream, which may send nothing although it is healthy. If the service is recovering and has not
   * responded after a second, the permit is released, so that another call can be the probe. While the stream waits for its
   * response, it counts as in flight only if the service's last ten streams have each responded within five seconds.
   */
  public void expectStream() {
    expectStreamOf("");
  }

  /** Like {@link #expectStream}, but considers only the earlier streams of the given method of the service. */
  public synchronized void expectStreamOf(String method) {
    streamMethod = method;
    watch(Outcome.CANCELLED);
    mayBeQuiet = grant != null && !grant.ledger.streams().isPrompt(method);
    setResting(mayBeQuiet);
  }

  /** Returns the route of this call, for a client's own load balancer. For a stream, call {@link #expectStream} first. */
  public synchronized Route route() {
    if (route == null) {
      route = new Route(service, this, mayBeQuiet);
    }
    return route;
  }

  /**
   * Marks the call as an HTTP request to a host. If an HTTP client's adapter then sends a request to that host inside
   * {@link #run}, it takes no permit of its own, and reports the host's addresses under this permit's service.
   *
   * @param host the host name, with its port unless that is the scheme's default
   */
  public synchronized void coverRequestTo(String host) {
    coveredHost = host;
  }

  synchronized boolean coversRequestTo(String host, Agent agent) {
    return !hasEnded && host.equals(coveredHost) && service.agent == agent;
  }

  String serviceName() {
    return service.name;
  }

  /** Returns what an outcome says about the connection. A transfer that the caller ends while its data flows is not bad. */
  synchronized Outcome withoutCallersPart(Outcome outcome) {
    return body == null && upload != null && upload.blamesCaller(outcome.result()) ? Outcome.CANCELLED : effective(outcome);
  }

  /** Records what an HTTP adapter's call waits for, as one of the stages of a {@link Grant}. */
  synchronized void setStage(int stage) {
    if (hasEnded || grant == null) {
      return;
    }
    if (stage == Grant.QUEUED) {
      queue = queue == null ? new QueueClock(grant.ledger.clientQueue()) : queue;
      queue.enter();
    } else if (queue != null) {
      queue.leave();
    }
    hasMetDeadConnection = false;
    grant.setStage(stage);
  }

  /** Records a sign of life from the service. An event stream gives none, because it can flow through a hang. */
  void noteHeard() {
    Grant held = grant;
    if (held != null) {
      held.ledger.clientQueue().noteHeard();
    }
  }

  /** Keeps the call from counting, unless it makes another request. */
  synchronized void noteDeadConnection() {
    hasMetDeadConnection = true;
  }

  /** Returns whether this outcome would not count as it is, because of an HTTP client's connection or queue. */
  synchronized boolean excuses(Outcome outcome) {
    return substituteFor(endedNow(outcome)) != null;
  }

  private Ended substituteFor(Ended call) {
    return hasMetDeadConnection ? Ended.UNUSED : queue == null ? null : queue.substitute(call);
  }

  /**
   * Records whether an upload is waiting for the caller to produce data. During such a wait, the call does not count as in
   * flight, and the time does not count as the service's latency.
   */
  public synchronized void producing(boolean isProducing) {
    if (body == null) {
      upload = Objects.requireNonNullElseGet(upload, UploadClock::new);
      upload.turn(isProducing);
      setResting(isProducing || mayBeQuiet);
    }
  }

  /**
   * Marks an exception as caused by the caller, for example by reading a body that the caller has closed. Enclosing guards then
   * ignore the exception and run no fallback. However, if the body had stalled, they count the call as abandoned and run their
   * fallback.
   */
  public synchronized void blameCaller(Throwable error) {
    Classifier.decide(error, hasStalled ? Marks.GAVE_UP : Marks.CALLERS_ACT);
  }

  /**
   * Records that a successful response has begun. If the service is recovering and the call is still open after a second, it
   * counts as a success. From now on, the call counts as in flight, and its latency grows, only between {@link #reading} and
   * {@link #received}.
   */
  public void responded() {
    synchronized (this) {
      noteResponse();
      watch(Outcome.SUCCESS);
      beginBody();
    }
    if (route != null) {
      route.responded();
    }
  }

  private void beginBody() {
    body = new BodyClock();
    setResting(true);
    if (request != null && !hasEnded && !hasInnerFailure) {
      // The request's next call may begin before this body ends.
      request.recordAnswer(service, System.nanoTime());
    }
  }

  /** Records that the caller begins to read the response, and so waits for the service again. */
  public synchronized void reading() {
    if (isDeferred) {
      return;
    }
    if (body != null) {
      body.beginRead();
    }
    setResting(false);
  }

  /** Records that a read has returned, so that the caller no longer waits for the service. */
  public synchronized void received() {
    if (body != null) {
      body.endRead();
      setResting(true);
    }
  }

  /**
   * Reports that a stream is established, which ends its call as a success. If the call is a probe, the success is reported
   * without waiting for an enclosing guard, because that guard may run as long as the stream.
   */
  public void established() {
    synchronized (this) {
      noteResponse();
      if (holdsRecovery()) {
        grant.settle(endedNow(Outcome.SUCCESS));
      }
    }
    report(Outcome.SUCCESS);
  }

  /**
   * Like {@link #established}, for a stream whose end the caller can observe. While the service's streams keep breaking early,
   * the success is not reported now, and the returned {@link OpenStream} reports the outcome later.
   */
  public OpenStream openStream() {
    return openStream(false);
  }

  OpenStream openStream(boolean observesReads) {
    Grant held;
    synchronized (this) {
      held = grant;
    }
    return new OpenStream(this, held, endedNow(Outcome.SUCCESS).tookNanos(), observesReads).start();
  }

  /** Keeps the call open without its slot, until {@link #endDeferred}. Returns the grant that it and its lenders now hold. */
  Grant defer(boolean keepsPermit, List<Permit> lenders) {
    Grant before;
    Grant deferred;
    synchronized (this) {
      isDeferred = true;
      noteResponse();
      provisional = new Provisional(endedNow(Outcome.SUCCESS), System.nanoTime());
      beginBody();
      before = grant;
      deferred = grant.defer(keepsPermit);
      deferred.setStage(Grant.SENT);
      hold(deferred, null, 0);
    }
    lenders.forEach(lender -> lender.replace(before, deferred));
    if (route != null) {
      route.responded();
    }
    Permit chooser = chooser();
    if (chooser != null) {
      chooser.service.choice.responded();
    }
    return deferred;
  }

  private synchronized void replace(Grant before, Grant after) {
    if (grant == before) {
      hold(after, pending, sampled);
    }
  }

  /** Ends a deferred call. Its duration is the time to its headers, and this wait. */
  void endDeferred(Outcome outcome, long waitedNanos) {
    synchronized (this) {
      body.add(waitedNanos);
    }
    end(outcome);
  }

  /** Counts another outcome for the instance that the call's load balancer has chosen. */
  void recordAtInstance(Outcome outcome) {
    if (route != null) {
      route.recordAgain(outcome);
    }
  }

  /** Returns the guards around this call that share its grant, from the inside. */
  List<Permit> lenders() {
    List<Permit> lenders = new ArrayList<>();
    for (Permit lender = lender(); lender != null; lender = lender.lender()) {
      lenders.add(lender);
    }
    return lenders;
  }

  private Permit lender() {
    return borrows ? outer : null;
  }

  synchronized boolean isOpen() {
    return !hasEnded;
  }

  /**
   * Ends the call and reports its outcome. Only the first report counts. A call that is abandoned after its response has begun
   * counts as a success, unless its body has stalled.
   */
  public void report(Outcome outcome) {
    if (isDeferred) {
      return;
    }
    if (outcome != Outcome.SUCCESS) {
      end(effective(outcome));
    } else if (!endPlainSuccess()) {
      end(outcome);
    }
  }

  /**
   * Ends the most common call: an untimed success that concerns only its own grant. Returns false for any other. Unlike
   * {@link #end}, it is small enough to be inlined.
   */
  private boolean endPlainSuccess() {
    if (began != 0 || outer != null || request != null || watchedCall != null || service.choice != null) {
      return false;
    }
    synchronized (this) {
      if (hasEnded || hasInnerGuards || hasInnerFailure || dropWatch != null || route != null) {
        return false;
      }
      hasEnded = true;
    }
    grant.settle(Ended.UNTIMED_SUCCESS);
    detach();
    return true;
  }

  private void end(Outcome reported) {
    // Another service's answer inside a losing attempt is still an answer.
    final boolean isLoser = hasLost() && (isOwnAttempt() || outer != null || !reported.isAnswer());
    final Outcome outcome = isLoser ? Outcome.CANCELLED : reported;
    Ended call = endedNow(outcome);
    final long tookNanos = call.tookNanos();
    Grant held;
    boolean hidesFailure;
    boolean isOwnAnswer;
    Ended substitute;
    synchronized (this) {
      if (hasEnded) {
        return;
      }
      hasEnded = true;
      if (dropWatch != null) {
        dropWatch.stop();
      }
      if (kept != null) {
        kept.release();
      }
      held = grant;
      substitute = isLoser ? null : substituteFor(call);
      // Fallbacks and retries still get the outcome, but neither this permit nor an enclosing one counts it.
      hasInnerFailure |= substitute != null;
      hidesFailure = hasInnerFailure && !outcome.isFailure();
      isOwnAnswer = outcome.isAnswer() && !hasInnerFailure && !isLent && pending == null;
      noteHang(outcome.result());
      if (pending != null && pending.outcome().result() == Outcome.Result.ABANDONED && outcome.equals(Outcome.CANCELLED)) {
        // A rejection has cut the inner call short.
        pending = null;
      }
      if (isLoser) {
        call = Ended.LOST;
      } else if (isLent && (!outcome.isFailure() || hasInnerFailure)) {
        // The inner call outlives this one, as a response body does, and reports when it ends.
        held = null;
      } else if (substitute != null) {
        call = substitute;
      } else if (hasInnerFailure || pending != null && !overrules(outcome, pending.outcome())) {
        call = Objects.requireNonNullElse(pending, Ended.UNUSED);
      }
    }
    if (outcome.result() != Outcome.Result.SUCCESS) {
      tellObserver(outcome);
    }
    if (innerStreams != null && outcome.isFailure()) {
      innerStreams.noteTrouble(System.nanoTime());
    }
    if (route != null && route.end(substitute == null ? outcome : Outcome.CANCELLED) && held != null) {
      held.isConfined = true;
    }
    if (substitute != null && outcome.isFailure() && chooser() != null) {
      chooser().service.choice.recordUncounted(outcome);
    }
    if (service.choice != null || call.outcome().isFailure()) {
      tellChoice(call.outcome(), held);
    }
    if (outer != null && held != null) {
      held.setStage(Grant.NO_STAGE);
    }
    if ((outer == null || !outer.takeBack(this, held, call)) && held != null) {
      held.settle(call);
    }
    // The agent counts a later answer as a timeout.
    if (request != null && isOwnAnswer && (terms.timeoutNanos() == 0 || tookNanos <= terms.timeoutNanos())) {
      request.recordAnswer(service, System.nanoTime());
    }
    boolean isUnusedSecond = service.isSecondAttempt() && attempt.permit() == null;
    if (watchedCall != null && !isUnusedSecond) {
      watchedCall.watch.end(watchedCall, hidesFailure ? Outcome.CANCELLED : outcome,
          tookNanos == 0 ? System.nanoTime() - watchedCall.began : tookNanos);
    }
    if (isOwnAttempt()) {
      attempt.end(outcome, call.outcome());
    }
    detach();
  }

  private boolean isOwnAttempt() {
    return attempt != null && attempt.choice == service.choice;
  }

  private boolean hasLost() {
    return attempt != null && attempt.hasLost();
  }

  /** Returns this permit if it has chosen an instance, or else the nearest related one around it that has, or null. */
  private Permit chooser() {
    Permit chooser = this;
    while (chooser != null && chooser.service.choice == null) {
      chooser = chooser.outer;
    }
    return chooser;
  }

  /** Reports the chosen instance. That must precede the service's report. */
  private void tellChoice(Outcome outcome, Grant held) {
    Permit chooser = chooser();
    if (chooser != null && chooser.service.choice.record(outcome) && held != null) {
      held.isConfined = true;
    }
    if (chooser == this) {
      service.choice.end();
    }
  }

  /** A status that a policy may count must not be hidden by the success of an inner call. */
  private static boolean overrules(Outcome own, Outcome inner) {
    return own.isFailure() || inner.result() == Outcome.Result.SUCCESS && !IgnoredStatuses.kindOf(own).isEmpty();
  }

  private void tellObserver(Outcome outcome) {
    if (observer != null && !hasLost() && !service.isSecondAttempt()) {
      observer.note(service.name, outcome);
    }
  }

  /** Without this, each call that schedules the next one would keep all earlier ones in memory. */
  void detach() {
    enclosing = null;
    outer = null;
  }

  void reportException(Throwable error) {
    report(Classifier.ofException(error, began == 0 ? 0 : System.nanoTime() - began));
  }

  private synchronized Outcome effective(Outcome reported) {
    if (reported == null || reported.result() == null) {
      NO_RESULT.log("breakerd ignores a call to \"" + service.name + "\", because its reported outcome or result is null");
      return Outcome.IGNORED;
    }
    if (body != null && reported.result() == Outcome.Result.ABANDONED) {
      hasStalled |= body.isStalled();
      return hasStalled ? reported : Outcome.SUCCESS;
    }
    // Neither this permit nor an enclosing one then counts the interruption.
    hasInnerFailure |= body == null && upload != null && upload.blamesCaller(reported.result());
    return reported;
  }

  private Ended endedNow(Outcome outcome) {
    return new Ended(outcome, began == 0 ? 0 : Math.max(waitedNanos(), 1));
  }

  private synchronized long waitedNanos() {
    if (body != null) {
      return provisional.call().tookNanos() + body.waitedNanos();
    }
    return System.nanoTime() - began - (upload == null ? 0 : upload.callerNanos()) - (queue == null ? 0 : queue.queuedNanos());
  }

  private void setResting(boolean isResting) {
    if (!hasEnded && grant != null) {
      grant.setResting(isResting);
    }
  }

  private boolean holdsRecovery() {
    return !hasEnded && grant != null && grant.isRecovering();
  }

  private void watch(Outcome outcome) {
    Provisional watched = new Provisional(endedNow(outcome), System.nanoTime());
    provisional = watched;
    if (holdsRecovery()) {
      CompletableFuture.delayedExecutor(STREAM_WAIT_NANOS, TimeUnit.NANOSECONDS, Runnable::run).execute(() -> release(watched));
    }
  }

  private synchronized void release(Provisional watched) {
    if (provisional == watched && holdsRecovery() && !grant.ledger.streams().hasHung()) {
      grant.settle(watched.call());
    }
  }

  private void noteResponse() {
    if (!hasEnded && grant != null && provisional != null && provisional.call().outcome() == Outcome.CANCELLED) {
      grant.ledger.streams().noteResponse(streamMethod, System.nanoTime() - provisional.since());
    }
  }

  /** Remembers if the provisional outcome would have hidden a hanging service. */
  private void noteHang(Outcome.Result result) {
    if (provisional != null && grant != null && (result == Outcome.Result.TIMEOUT || result == Outcome.Result.ABANDONED)
        && System.nanoTime() - provisional.since() >= STREAM_WAIT_NANOS) {
      grant.ledger.streams().noteHang();
    }
  }

  /**
   * Finds the nearest related permit, and takes what it holds unless a concurrent call has done so. Returns whether that permit
   * may save this call from a rejection.
   */
  private boolean borrow() {
    for (Permit other = enclosing; other != null; other = other.enclosing) {
      boolean isDeeper = isBelow(other.service.name, service.name);
      if (other.service.agent == service.agent && (isDeeper || isBelow(service.name, other.service.name))) {
        synchronized (other) {
          if (!other.hasEnded) {
            enter(other, isDeeper);
            return borrows && isDeeper && service.usesBreaker() && other.service.usesBreaker()
                && other.waivedFailures < WAIVED_FAILURES_MAX;
          }
        }
      }
    }
    return false;
  }

  private void enter(Permit other, boolean isDeeper) {
    outer = other;
    borrows = !other.isLent;
    if (request != null && other.service.continued == request && !other.hasInnerGuards) {
      // A guard and the first one inside it are one call of the request.
      service = service.continuing(request);
    }
    HeldSlot slot = other.keepSlot();
    if (borrows) {
      other.isLent = true;
      hold(other.grant, other.pending, other.sampled);
    }
    // An outcome counts for a service and its ancestors. Under an ancestor's name, a call would wait for the slot in vain.
    if (isDeeper && (borrows || service.maxWaitNanos > 0 && slot != null && slot.isLimited())) {
      service = service.renamed(other.service.name);
    }
    offered = slot != null && isBelow(service.name, slot.tally.name()) ? slot : null;
  }

  /** Keeps this guard's slot from its first inner guard on. Returns the slot that inner calls may borrow, or null. */
  private HeldSlot keepSlot() {
    if (!hasInnerGuards && grant != null && grant.slot != null) {
      kept = grant.slot.hold(grant.terms);
      if (dropWatch != null) {
        dropWatch.slot = kept;
      }
    }
    hasInnerGuards = true;
    return kept == null ? offered : kept;
  }

  /** Returns the nearest call around this one that holds a worker, or null. A lent grant is that of a concurrent call. */
  private Grant enclosingCall() {
    for (Permit other = enclosing; other != null; other = other.enclosing) {
      synchronized (other) {
        if (!other.hasEnded && !other.isLent && other.grant != null && other.grant.holdsWorker()) {
          return other.grant;
        }
      }
    }
    return null;
  }

  private void refuse(Service called, RejectedException rejected) {
    hasInnerFailure = true;
    report(Outcome.CANCELLED);
    if (observer != null && !hasLost() && !service.isSecondAttempt()) {
      observer.noteOutage(service.name);
    }
    service.agent.listeners().rejected(called.name, rejected);
  }

  private Permit adopt(Grant granted) {
    service = service.choice == null ? service : service.choice.target(service);
    hold(granted, null, 0);
    tellObserver(Outcome.SUCCESS);
    terms = grant.terms;
    began = grant.began;
    waitNanos = grant.waitNanos;
    if (borrows) {
      synchronized (outer) {
        outer.hold(grant, null, 0);
      }
    }
    return this;
  }

  /** Records the end of an inner call, and returns whether this permit will report it. */
  private synchronized boolean takeBack(Permit inner, Grant returned, Ended call) {
    boolean hasFailed = call.outcome().isFailure();
    hasInnerFailure |= inner.hasInnerFailure || hasFailed;
    if (!inner.borrows || hasEnded) {
      return false;
    }
    wasLastInnerWaived = inner.terms != null && inner.terms.isWaived();
    if (hasFailed || inner.hasInnerFailure) {
      waivedFailures += wasLastInnerWaived ? 1 : 0;
    } else if (call.outcome().result() == Outcome.Result.SUCCESS || call.outcome().result() == Outcome.Result.IGNORED) {
      waivedFailures = 0;
    }
    isLent = false;
    if (hasFailed) {
      hold(null, null, 0);
    } else if (call.outcome().result() != Outcome.Result.CANCELLED || call == Ended.LOST) {
      hold(returned, call, 0);
    } else if (returned != grant) {
      hold(returned, null, inner.sampled);
    }
    setResting(pending != null);
    yieldGrant();
    return !hasFailed;
  }

  /** Returns whether the last call to a service inside this thread's guards was allowed only by an outer permit. */
  static boolean wasLastCallWaived(Service called) {
    for (Permit other = EnclosingGuards.innermost(); other != null; other = other.enclosing) {
      synchronized (other) {
        if (!other.hasEnded && other.service.agent == called.agent && isBelow(other.service.name, called.name)) {
          return other.wasLastInnerWaived;
        }
      }
    }
    return false;
  }

  void watchForDrop() {
    if (!hasEnded) {
      synchronized (this) {
        dropWatch = hasEnded ? null : new PermitWatch(this, grant, kept, lender());
      }
    }
  }

  /** Takes back the grant of a borrower that was dropped, and returns whether this permit will report it. */
  synchronized boolean reclaim(Grant returned) {
    if (!hasEnded) {
      isLent = false;
      hold(returned, returned == grant ? pending : null, 0);
      setResting(pending != null);
      yieldGrant();
    }
    return !hasEnded;
  }

  private void hold(Grant held, Ended unreported, long share) {
    grant = held;
    pending = unreported;
    sampled = share;
    if (dropWatch != null) {
      dropWatch.grant = held;
    }
  }

  /** Returns whether a name is the ancestor itself or one of its descendants. */
  static boolean isBelow(String name, String ancestor) {
    return name.startsWith(ancestor) && (name.length() == ancestor.length() || name.charAt(ancestor.length()) == '/');
  }
}
