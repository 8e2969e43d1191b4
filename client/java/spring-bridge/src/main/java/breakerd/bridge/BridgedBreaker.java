package breakerd.bridge;

import breakerd.EventLoops;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.Service;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerEvent;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerOnCallNotPermittedEvent;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerOnResetEvent;
import io.github.resilience4j.core.functions.CheckedSupplier;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;

/** A resilience4j breaker that is connected to the agent. The original one provides its configuration and listeners. */
final class BridgedBreaker implements CircuitBreaker {
  /** How resilience4j has recorded the call that is ending. Testing the predicates again could consume a response twice. */
  private static final ThreadLocal<CircuitBreakerEvent> VERDICT = new ThreadLocal<>();

  final CircuitBreaker original;
  final Service service;

  private final Service asynchronous;
  private final Bridge bridge;
  private final Events events;
  private final Window window;
  private final Authority authority;
  private final OpenCalls calls = new OpenCalls();
  private final SparePermits spares = new SparePermits();
  private final FanOut fanOut = new FanOut();
  private final AtomicBoolean isIntroduced = new AtomicBoolean();

  BridgedBreaker(CircuitBreaker original, Service service, Bridge bridge) {
    this.original = original;
    this.service = service;
    this.bridge = bridge;
    asynchronous = service.asynchronous();
    events = new Events(original);
    window = new Window(original, this::openOnRequest);
    authority = new Authority(original, bridge.client, service, events, this::noteClosed);
    window.recorder.getEventPublisher().onEvent(this::forward);
    authority.local.getEventPublisher().onEvent(this::forward);
    // This subscribes, so that the first call need not ask the agent.
    service.knownState();
  }

  /** Returns true once, to the caller that is to show this breaker to the registry's consumers. */
  boolean introduce() {
    return !isIntroduced.get() && !isIntroduced.getAndSet(true);
  }

  void review() {
    authority.review();
  }

  void retire() {
    authority.own.close();
  }

  private void noteClosed() {
    window.clear();
    spares.forgetRejection();
    fanOut.reset();
  }

  /** Requests the ticket of a subscription. */
  Ticket request() {
    return request(Ticket.forSubscription(service));
  }

  private Ticket request(Service called) {
    calls.expire(System.nanoTime());
    if (authority.isManual()) {
      return Ticket.NONE;
    } else if (authority.needsAgent(bridge.checkAgent())) {
      return Ticket.request(authority.isLifted() ? called.lifted() : called);
    }
    EarlyProbes.Probe probe = authority.claimProbe();
    return probe == null ? Ticket.request(called.withoutBreaker()) : new Ticket(Ticket.request(called).answer(), probe);
  }

  /** Requests the ticket of a call that cannot be deferred. */
  private Ticket requestNow(Service called) {
    if (!EventLoops.isCurrentThread()) {
      return request(called);
    }
    boolean isRecovering = authority.followsAgentsRecovery();
    if (isRecovering && fanOut.join()) {
      return request(asynchronous.lifted());
    }
    Ticket ticket = request(asynchronous);
    if (ticket != Ticket.NONE && ticket.probe() == null) {
      ticket = spares.exchange(ticket, authority.isLifted() ? breakerd.State.CLOSED : service.knownState());
    }
    if (isRecovering) {
      fanOut.noteDecision(ticket.rejection().isEmpty());
    }
    return ticket;
  }

  /** Returns whether the call may start. */
  boolean admit(Ticket ticket) {
    if (!ticket.isAnswered()) {
      ticket.answer().thenAccept(this::notePermit);
    } else if (ticket.permit().isPresent()) {
      notePermit(ticket.permit().get());
    } else if (ticket.rejection().filter(rejection -> !rejection.code().equals("local_breaker")).isPresent()) {
      authority.noteRejection(ticket.rejection().get());
      ticket.report(Outcome.CANCELLED);
      window.countRejection();
      events.publish(new CircuitBreakerOnCallNotPermittedEvent(getName()));
      return false;
    } else {
      authority.noteNoDecision();
    }
    if (ticket.probe() != null || acquireLocally()) {
      return true;
    }
    authority.own.countRejection();
    ticket.report(Outcome.CANCELLED);
    return false;
  }

  private boolean acquireLocally() {
    boolean isAllowed = machine().tryAcquirePermission();
    if (authority.mayAddTrialCalls()) {
      if (!isAllowed && fanOut.join()) {
        return true;
      }
      fanOut.noteDecision(isAllowed);
    }
    return isAllowed;
  }

  void releaseLocally() {
    fanOut.noteCancellation();
    machine().releasePermission();
  }

  private void notePermit(Permit permit) {
    if (permit.isDecidedByAgent()) {
      authority.noteGrant();
    } else {
      authority.noteNoDecision();
    }
  }

  /** Returns the state machine that records calls now. */
  private CircuitBreaker machine() {
    return authority.isAgent() ? window.recorder : authority.local;
  }

  /** Lets resilience4j record a call, and reports its verdict. The error is null if the call has returned. */
  <E extends Throwable> void end(Ticket ticket, Throwable error, Recording<E> recording) throws E {
    CircuitBreakerEvent outer = VERDICT.get();
    VERDICT.set(null);
    try {
      recording.applyTo(machine());
      Outcome outcome = Verdicts.outcome(VERDICT.get(), error);
      ticket.report(outcome);
      authority.noteOutcome(ticket, outcome);
      if (outcome.isFailure()) {
        fanOut.reset();
      }
    } catch (Throwable fromPredicate) {
      ticket.report(Outcome.IGNORED);
      throw fromPredicate;
    } finally {
      VERDICT.set(outer);
    }
  }

  /** A call of {@code onSuccess}, {@code onResult} or {@code onError}. */
  interface Recording<E extends Throwable> {
    void applyTo(CircuitBreaker machine) throws E;
  }

  private void forward(CircuitBreakerEvent event) {
    switch (event.getEventType()) {
      case STATE_TRANSITION, RESET -> {}
      case SUCCESS, ERROR, IGNORED_ERROR -> {
        events.publish(event);
        VERDICT.set(event);
      }
      default -> events.publish(event);
    }
  }

  @Override
  public <T> T executeCheckedSupplier(CheckedSupplier<T> supplier) throws Throwable {
    Ticket ticket = acquire();
    long start = getCurrentTimestamp();
    try {
      T result = ticket.run(supplier::get);
      end(ticket, null, machine -> machine.onResult(getCurrentTimestamp() - start, getTimestampUnit(), result));
      return result;
    } catch (Exception error) {
      end(ticket, error, machine -> machine.onError(getCurrentTimestamp() - start, getTimestampUnit(), error));
      throw error;
    } catch (Throwable unrecorded) {
      ticket.report(Outcome.IGNORED);
      throw unrecorded;
    }
  }

  @Override
  public <T> CompletionStage<T> executeCompletionStage(Supplier<CompletionStage<T>> supplier) {
    Ticket ticket = requestNow(asynchronous);
    CompletionStage<T> result;
    try {
      result = CircuitBreaker.decorateCompletionStage(SingleCall.view(this, () -> ticket), () -> ticket.run(supplier::get))
          .get();
    } catch (Error unrecorded) {
      ticket.report(Outcome.IGNORED);
      throw unrecorded;
    }
    // The caller may complete the result itself, while the call never ends.
    result.whenComplete((value, error) -> ticket.report(error instanceof Error ? Outcome.IGNORED : Outcome.ABANDONED));
    return result;
  }

  @Override
  public boolean tryAcquirePermission() {
    Ticket ticket = requestNow(asynchronous);
    boolean isAllowed = admit(ticket);
    if (isAllowed) {
      calls.add(ticket, OpenCalls.Ending.ANY_THREAD, System.nanoTime());
    }
    return isAllowed;
  }

  @Override
  public void acquirePermission() {
    calls.add(acquire(), OpenCalls.Ending.SAME_THREAD, System.nanoTime());
  }

  private Ticket acquire() {
    Ticket ticket = calls.takeCheck().orElseGet(() -> requestNow(service));
    if (!admit(ticket)) {
      throw CallNotPermittedException.createCallNotPermittedException(this);
    }
    return ticket;
  }

  @Override
  public void releasePermission() {
    calls.cancel(System.nanoTime());
    releaseLocally();
  }

  @Override
  public void onError(long duration, TimeUnit unit, Throwable error) {
    end(ticketOf(duration, unit), error, machine -> machine.onError(duration, unit, error));
  }

  @Override
  public void onSuccess(long duration, TimeUnit unit) {
    end(ticketOf(duration, unit), null, machine -> machine.onSuccess(duration, unit));
  }

  @Override
  public void onResult(long duration, TimeUnit unit, Object result) {
    end(ticketOf(duration, unit), null, machine -> machine.onResult(duration, unit, result));
  }

  /** An application may record a call for which it has requested no permission. */
  private Ticket ticketOf(long duration, TimeUnit unit) {
    // The difference of two coarse timestamps may be one unit too long.
    return calls.take(unit.toNanos(duration - 1), System.nanoTime())
        .orElseGet(() -> getState() == State.OPEN || getState() == State.FORCED_OPEN ? Ticket.NONE : request(asynchronous));
  }

  @Override
  public void reset() {
    transitionToClosedState();
    events.publish(new CircuitBreakerOnResetEvent(getName()));
  }

  @Override
  public void transitionToClosedState() {
    if (authority.override(CircuitBreaker::transitionToClosedState) == State.CLOSED) {
      noteClosed();
    }
  }

  private void openOnRequest(CircuitBreakerConfig.TransitionCheckResult request) {
    if (getState() != State.CLOSED) {
      return;
    }
    if (request.getWaitDuration() != null) {
      transitionToOpenStateFor(request.getWaitDuration());
    } else {
      transitionToOpenStateUntil(request.getWaitUntil());
    }
  }

  @Override
  public void transitionToOpenStateFor(Duration wait) {
    authority.override(local -> local.transitionToOpenStateFor(wait));
  }

  @Override
  public void transitionToOpenStateUntil(Instant until) {
    authority.override(local -> local.transitionToOpenStateUntil(until));
  }

  @Override
  public void transitionToOpenState() {
    authority.override(CircuitBreaker::transitionToOpenState);
  }

  @Override
  public void transitionToHalfOpenState() {
    authority.override(CircuitBreaker::transitionToHalfOpenState);
  }

  @Override
  public void transitionToDisabledState() {
    authority.override(CircuitBreaker::transitionToDisabledState);
  }

  @Override
  public void transitionToMetricsOnlyState() {
    authority.override(CircuitBreaker::transitionToMetricsOnlyState);
  }

  @Override
  public void transitionToForcedOpenState() {
    authority.override(CircuitBreaker::transitionToForcedOpenState);
  }

  @Override
  public State getState() {
    return authority.state();
  }

  @Override
  public Metrics getMetrics() {
    authority.state();
    return window.withRejections(authority.hasLocalCounts() ? authority.local : window.recorder);
  }

  @Override
  public Map<String, String> getTags() {
    return original.getTags();
  }

  @Override
  public EventPublisher getEventPublisher() {
    return original.getEventPublisher();
  }

  @Override
  public String getName() {
    return original.getName();
  }

  @Override
  public CircuitBreakerConfig getCircuitBreakerConfig() {
    return original.getCircuitBreakerConfig();
  }

  @Override
  public long getCurrentTimestamp() {
    calls.noteTimed();
    return original.getCurrentTimestamp();
  }

  @Override
  public TimeUnit getTimestampUnit() {
    return original.getTimestampUnit();
  }

  @Override
  public String toString() {
    return original.toString();
  }
}
