package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.StateTransition;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerEvent;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerOnStateTransitionEvent;
import io.github.resilience4j.core.EventProcessor;
import java.lang.System.Logger.Level;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/** Publishes to the listeners of the application's original breaker, including those that registered before it was bridged. */
final class Events {
  private static final System.Logger LOG = System.getLogger("breakerd");

  /** A listener that is further behind loses the oldest transitions. */
  private static final int QUEUED_MAX = 256;

  private final String name;
  private final EventProcessor<CircuitBreakerEvent> listeners;
  private final Queue<StateTransition> transitions = new ConcurrentLinkedQueue<>();
  private final AtomicBoolean isDelivering = new AtomicBoolean();

  @SuppressWarnings("unchecked") // The publisher of resilience4j's state machine is such a processor.
  Events(CircuitBreaker original) {
    name = original.getName();
    listeners = (EventProcessor<CircuitBreakerEvent>) original.getEventPublisher();
  }

  void publish(CircuitBreakerEvent event) {
    try {
      listeners.processEvent(event);
    } catch (Throwable error) {
      LOG.log(Level.WARNING, "a listener of the circuit breaker \"" + name + "\" failed", error);
    }
  }

  /** Queues a transition, in several steps if resilience4j has no name for it. */
  void queue(State from, State to) {
    if (from == State.METRICS_ONLY && (to == State.OPEN || to == State.HALF_OPEN)) {
      queue(from, State.CLOSED);
      queue(State.CLOSED, to);
    } else if (from == State.CLOSED && to == State.HALF_OPEN) {
      queue(from, State.OPEN);
      queue(State.OPEN, to);
    } else {
      if (transitions.size() >= QUEUED_MAX) {
        transitions.poll();
      }
      transitions.add(StateTransition.transitionBetween(name, from, to));
    }
  }

  /** Publishes the queued transitions in order. No thread waits for a listener that another thread runs. */
  void deliver() {
    while (!transitions.isEmpty() && isDelivering.compareAndSet(false, true)) {
      StateTransition next = transitions.poll();
      if (next != null) {
        publish(new CircuitBreakerOnStateTransitionEvent(name, next));
      }
      isDelivering.set(false);
    }
  }
}
