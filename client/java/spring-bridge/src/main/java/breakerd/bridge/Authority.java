package breakerd.bridge;

import static breakerd.State.UNKNOWN;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.OwnBreaker;
import breakerd.PolicyKind;
import breakerd.RejectedException;
import breakerd.Service;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import java.lang.System.Logger.Level;
import java.util.Arrays;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/**
 * Tracks whether the agent or resilience4j decides a breaker's calls, and shows the state of the one that does.
 *
 * <p>Without an entry in the agent's file, both count calls, and the first to open decides alone until it has recovered.
 * Otherwise its failed probes would open the other one too, and their waits would add up. If the application has chosen no
 * wait, the local breaker is probed early instead, and yields to the agent's once that has opened.
 */
final class Authority {
  private static final System.Logger LOG = System.getLogger("breakerd");

  /** Evaluates the application's thresholds and transitions. */
  final CircuitBreaker local;

  /** Shows the local breaker to the agent. */
  final OwnBreaker own;

  private final BreakerClient client;
  private final Service service;
  private final Events events;
  private final Runnable onClose;
  private final Outage outage;
  private final Lift lift = new Lift();
  private final EarlyProbes probes;
  private final boolean hasDefaultWait;
  private volatile Decider decider;
  private volatile State shown;

  /** The state of the agent's breaker. It is unknown while the agent decides no call. */
  private volatile breakerd.State agent = breakerd.State.CLOSED;

  private volatile PolicyKind policy;
  private volatile boolean isFullyEnforced;

  /** Whether the local breaker has opened by its thresholds. With {@code transitionOnResult}, the application sets the wait. */
  private volatile boolean isOverThreshold;

  private enum Decider { AGENT, BOTH, LOCAL, MANUAL }

  Authority(CircuitBreaker original, BreakerClient client, Service service, Events events, Runnable onClose) {
    this.client = client;
    this.service = service;
    this.events = events;
    this.onClose = onClose;
    local = CircuitBreaker.of(original.getName(), original.getCircuitBreakerConfig());
    outage = new Outage(original.getCircuitBreakerConfig().getWaitIntervalFunctionInOpenState().apply(1));
    own = service.ownBreaker();
    probes = new EarlyProbes(original.getCircuitBreakerConfig(), this::closeAfterProbes);
    hasDefaultWait = IntStream.of(1, 2).allMatch(attempt -> 1000L * CircuitBreakerConfig.DEFAULT_WAIT_DURATION_IN_OPEN_STATE
        == original.getCircuitBreakerConfig().getWaitIntervalFunctionInOpenState().apply(attempt));
    shown = original.getState();
    decider = shown == State.CLOSED ? Decider.BOTH : Decider.MANUAL;
    moveLocal(shown);
    local.getEventPublisher().onFailureRateExceeded(event -> isOverThreshold = true)
        .onSlowCallRateExceeded(event -> isOverThreshold = true);
    local.getEventPublisher().onStateTransition(event -> {
      probes.restart(0);
      if (event.getStateTransition().getToState() == State.CLOSED) {
        isOverThreshold = false;
      }
      if (!Thread.holdsLock(this)) {
        state();
      }
    });
  }

  /** Returns whether the agent decides alone. */
  boolean isAgent() {
    return decider == Decider.AGENT;
  }

  boolean isManual() {
    return decider == Decider.MANUAL;
  }

  boolean isLifted() {
    return lift.isActive();
  }

  boolean followsAgentsRecovery() {
    return holdsCallsBack() && !isManual() && !isLifted() && !isLocalTrip();
  }

  boolean mayAddTrialCalls() {
    return decider == Decider.LOCAL && local.getState() == State.HALF_OPEN && isFullyEnforced && agent != UNKNOWN;
  }

  /** Returns null unless the next call may pass the open local breaker. */
  EarlyProbes.Probe claimProbe() {
    return isProbedEarly() ? probes.claim() : null;
  }

  private boolean isProbedEarly() {
    return decider == Decider.LOCAL && local.getState() == State.OPEN && recoversEarly();
  }

  private boolean recoversEarly() {
    return hasDefaultWait && isOverThreshold && isFullyEnforced && agent != UNKNOWN;
  }

  private void closeAfterProbes() {
    update(() -> {
      if (isProbedEarly()) {
        local.transitionToClosedState();
      }
    });
  }

  /** Returns whether the local breaker has counted the calls that led to the current state. */
  boolean hasLocalCounts() {
    return !isAgent() || policy == PolicyKind.DEFAULTS && isTripped();
  }

  /** Returns the current state, and publishes the transition to it. */
  State state() {
    return update(() -> readAgent(agent));
  }

  /** Publishes a transition that no call and no event causes: the end of a wait, a reload, or the loss of the agent. */
  void review() {
    if (shown != State.CLOSED || isLifted()) {
      state();
    }
  }

  /** Returns whether the next call needs the agent's decision. The last one outlasts a short pause of the agent. */
  boolean needsAgent(boolean hasAgent) {
    if (agent != UNKNOWN && (!hasAgent || isLocalTrip())) {
      state();
    }
    return agent == UNKNOWN ? hasAgent : !isLocalTrip();
  }

  void noteGrant() {
    if (agent != breakerd.State.CLOSED || shown != State.CLOSED || policy != service.policyKind()
        || isFullyEnforced != service.isFullyEnforced()) {
      update(() -> readAgent(breakerd.State.CLOSED));
    }
  }

  void noteRejection(RejectedException rejection) {
    update(() -> {
      readAgent(Arrays.stream(breakerd.State.values()).filter(state -> state.name().equalsIgnoreCase(rejection.state()))
          .findAny().orElse(breakerd.State.OPEN));
      if (isTripped()) {
        outage.noteRejection();
      }
    });
  }

  void noteNoDecision() {
    if (agent != UNKNOWN) {
      update(() -> readAgent(UNKNOWN));
    }
  }

  /** A success from before the trip proves nothing. Unlike a probe, such a call may be retried. */
  void noteOutcome(Ticket ticket, Outcome outcome) {
    lift.noteOutcome(outcome);
    if (isLifted()) {
      state();
    } else if (isAgent() && isTripped() && ticket.permit().isPresent()) {
      if (outcome.isFailure()) {
        update(outage::noteFailure);
      } else if (!ticket.permit().get().mayRetry() && outcome.result() != Outcome.Result.CANCELLED) {
        update(outage::noteSuccess);
      }
    }
  }

  /** Applies the application's own transition. The local breaker then decides until it is closed, which lifts a trip. */
  State override(Consumer<CircuitBreaker> transition) {
    state();
    return update(() -> {
      if (isAgent() || local.getState() != shown) {
        moveLocal(shown);
      }
      transition.accept(local);
      decider = Decider.MANUAL;
    });
  }

  private State update(Runnable change) {
    State next;
    boolean isOverruled;
    synchronized (this) {
      change.run();
      boolean wasManual = isManual();
      reviewLift();
      selectDecider();
      next = isAgent() || decider == Decider.BOTH ? agentState() : local.getState();
      own.setRejecting((isManual() || decider == Decider.LOCAL)
          && (next == State.OPEN || next == State.HALF_OPEN || next == State.FORCED_OPEN));
      isOverruled = wasManual && !isManual() && next != State.CLOSED;
      if (shown == State.OPEN && next == State.CLOSED && !wasManual) {
        // Other hosts have probed. resilience4j never skips this state by itself, so a listener may wait for it.
        events.queue(shown, State.HALF_OPEN);
        shown = State.HALF_OPEN;
      }
      if (next != shown) {
        events.queue(shown, next);
        shown = next;
        if (next == State.CLOSED) {
          onClose.run();
        }
      }
    }
    if (isOverruled) {
      String effect = next == State.DISABLED || next == State.METRICS_ONLY ? "has an override for" : "still rejects calls to";
      LOG.log(Level.WARNING, "the circuit breaker \"" + local.getName() + "\" was closed, but is " + next
          + ": the breakerd agent " + effect + " \"" + service.name() + "\"; see `breakerctl status` and `force-close`");
    }
    events.deliver();
    return next;
  }

  /** The assumed state applies if the agent answers, but has sent no state. */
  private void readAgent(breakerd.State assumed) {
    boolean wasServing = agent == breakerd.State.CLOSED || agent == breakerd.State.RAMPING;
    breakerd.State known = service.knownState();
    if (client.isAgentAvailable()) {
      agent = known == UNKNOWN ? assumed : known;
    } else if (known == UNKNOWN || assumed == UNKNOWN) {
      agent = UNKNOWN;
    }
    policy = service.policyKind();
    isFullyEnforced = service.isFullyEnforced();
    if (wasServing && isTripped()) {
      outage.noteFailure();
    }
  }

  private void reviewLift() {
    boolean isClosed = local.getState() == State.CLOSED;
    // Only the test controls a fake's breakers.
    if (isManual() && isClosed && !(client instanceof FakeBreakerClient)) {
      lift.begin();
    }
    if (!isLifted()) {
      return;
    }
    // An entry hides the local breaker, so the lift lasts until the agent has counted the same failures.
    if (policy == PolicyKind.ENTRY ? !isClosed && isTripped() : !isClosed || lift.hasFailedInARow()) {
      lift.end();
      outage.noteFailure();
    } else if (isOverridden()) {
      lift.end();
    } else {
      lift.followAgent(holdsCallsBack());
    }
  }

  private void selectDecider() {
    boolean isClosed = local.getState() == State.CLOSED;
    Decider next;
    if (isManual() && !isClosed) {
      next = Decider.MANUAL;
    } else if (agent == UNKNOWN || policy == PolicyKind.SHADOW || isLifted() || !isFullyEnforced && !isOverridden()) {
      next = Decider.LOCAL;
    } else if (policy == PolicyKind.ENTRY || isOverridden()) {
      next = Decider.AGENT;
    } else if (!isAgent() && !isClosed && !(isTripped() && recoversEarly())) {
      next = Decider.LOCAL;
    } else {
      next = isTripped() ? Decider.AGENT : Decider.BOTH;
    }
    // A few probes neither flood a service that is still down, nor keep a recovered one waiting.
    boolean needsProbes = next == Decider.LOCAL && (shown == State.OPEN || shown == State.HALF_OPEN);
    if (isAgent() ? next != Decider.AGENT : decider == Decider.BOTH && isClosed && needsProbes) {
      moveLocal(needsProbes ? State.HALF_OPEN : State.CLOSED);
    }
    decider = next;
  }

  private boolean isLocalTrip() {
    return decider == Decider.LOCAL && local.getState() != State.CLOSED;
  }

  private boolean isTripped() {
    return agent == breakerd.State.OPEN || agent == breakerd.State.HALF_OPEN;
  }

  private boolean holdsCallsBack() {
    return isTripped() || agent == breakerd.State.RAMPING;
  }

  private boolean isOverridden() {
    return agent == breakerd.State.FORCED_OPEN || agent == breakerd.State.DISABLED || agent == breakerd.State.METRICS_ONLY;
  }

  private State agentState() {
    return switch (agent) {
      case HALF_OPEN -> outage.isOpen() ? State.OPEN : State.HALF_OPEN;
      case RAMPING -> State.HALF_OPEN;
      default -> State.valueOf(agent.name());
    };
  }

  private void moveLocal(State state) {
    local.transitionToClosedState();
    switch (state) {
      case OPEN -> local.transitionToOpenState();
      case HALF_OPEN -> {
        local.transitionToOpenState();
        local.transitionToHalfOpenState();
      }
      case FORCED_OPEN -> local.transitionToForcedOpenState();
      case DISABLED -> local.transitionToDisabledState();
      case METRICS_ONLY -> local.transitionToMetricsOnlyState();
      default -> {}
    }
  }
}
