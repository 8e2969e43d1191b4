package breakerd.bridge;

import breakerd.BreakerClient;
import breakerd.RejectedException;
import breakerd.Service;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import java.util.Locale;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Tracks whether the agent or resilience4j decides a breaker's calls, and shows the state of the one that does. */
final class Authority {
  /** Decides without an agent, and after a manual transition. */
  final CircuitBreaker local;

  private final BreakerClient client;
  private final Service service;
  private final Events events;
  private final Runnable onClose;
  private volatile Decider decider;
  private volatile State shown;

  private enum Decider { AGENT, LOCAL, MANUAL }

  Authority(CircuitBreaker original, BreakerClient client, Service service, Events events, Runnable onClose) {
    this.client = client;
    this.service = service;
    this.events = events;
    this.onClose = onClose;
    local = CircuitBreaker.of(original.getName(), original.getCircuitBreakerConfig());
    shown = original.getState();
    decider = shown == State.CLOSED ? Decider.AGENT : Decider.MANUAL;
    moveLocal(shown);
    local.getEventPublisher().onStateTransition(event -> {
      if (!Thread.holdsLock(this)) {
        state();
      }
    });
  }

  boolean isAgent() {
    return decider == Decider.AGENT;
  }

  boolean isManual() {
    return decider == Decider.MANUAL;
  }

  /** Returns the current state, and publishes the transition to it. */
  State state() {
    return update(() -> follow(decider, isAgent() ? shown : State.CLOSED));
  }

  /** Returns whether the last decision of an agent that does not answer is still valid. */
  boolean hasValidDecision() {
    if (isAgent()) {
      state();
    }
    return isAgent();
  }

  void noteGrant() {
    if (!isAgent() || shown != State.CLOSED) {
      update(() -> follow(Decider.AGENT, State.CLOSED));
    }
  }

  void noteRejection(RejectedException rejection) {
    update(() -> follow(Decider.AGENT, named(rejection.state().toUpperCase(Locale.ROOT))));
  }

  void noteNoDecision() {
    if (isAgent()) {
      update(() -> follow(Decider.LOCAL, State.CLOSED));
    }
  }

  /** Applies the application's own transition. The local breaker then decides until it is closed. */
  State override(Consumer<CircuitBreaker> transition) {
    state();
    return update(() -> {
      if (isAgent()) {
        moveLocal(shown);
      }
      transition.accept(local);
      decider = Decider.MANUAL;
      return follow(Decider.AGENT, State.CLOSED);
    });
  }

  private State update(Supplier<State> change) {
    State next;
    synchronized (this) {
      next = change.get();
      if (next != shown) {
        events.queue(shown, next);
        shown = next;
        if (next == State.CLOSED) {
          onClose.run();
        }
      }
    }
    events.deliver();
    return next;
  }

  /** Selects the decider and returns its state. The arguments apply if the agent answers, but has sent no state. */
  private State follow(Decider assumedDecider, State assumedState) {
    if (isManual() && local.getState() != State.CLOSED) {
      return local.getState();
    }
    breakerd.State known = service.knownState();
    if (client.isAgentAvailable() && (known != breakerd.State.UNKNOWN || assumedDecider != Decider.LOCAL)) {
      decider = Decider.AGENT;
      return known == breakerd.State.UNKNOWN ? assumedState : named(known.name());
    }
    if (isAgent() && assumedDecider == Decider.AGENT && known != breakerd.State.UNKNOWN) {
      // The last decision outlasts a short pause of the agent.
      return shown;
    }
    if (isAgent()) {
      // A few probes neither flood a service that is still down, nor keep a recovered one waiting.
      moveLocal(shown == State.OPEN || shown == State.HALF_OPEN ? State.HALF_OPEN : State.CLOSED);
    }
    decider = Decider.LOCAL;
    return local.getState();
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

  private static State named(String state) {
    return switch (state) {
      case "CLOSED", "HALF_OPEN", "FORCED_OPEN", "DISABLED", "METRICS_ONLY" -> State.valueOf(state);
      case "RAMPING" -> State.HALF_OPEN;
      default -> State.OPEN;
    };
  }
}
