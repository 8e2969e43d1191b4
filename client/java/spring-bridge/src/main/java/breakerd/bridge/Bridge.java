package breakerd.bridge;

import breakerd.BreakerClient;
import breakerd.BreakerEvent;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.internal.CircuitBreakerStateMachine;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** The bridged breakers of an application. */
final class Bridge implements AutoCloseable {
  private static final System.Logger LOG = System.getLogger("breakerd");
  private static final long REVIEW_MILLIS = 250;

  final BreakerClient client;

  private final Services services;
  private final Map<CircuitBreaker, BridgedBreaker> byOriginal = new ConcurrentHashMap<>();
  private final BreakerClient.Registration registration;
  private final AtomicBoolean hadAgent = new AtomicBoolean(true);
  private final ScheduledExecutorService reviews = Executors.newSingleThreadScheduledExecutor(task -> {
    Thread thread = new Thread(task, "breakerd-states");
    thread.setDaemon(true);
    return thread;
  });

  Bridge(BreakerClient client, Services services) {
    this.client = client;
    this.services = services;
    registration = client.listen(event -> {
      if (event instanceof BreakerEvent.StateChanged changed) {
        byOriginal.values().stream().filter(breaker -> breaker.service.name().equals(changed.service()))
            .forEach(BridgedBreaker::getState);
      }
    });
    reviews.scheduleWithFixedDelay(
        () -> byOriginal.values().forEach(BridgedBreaker::review), REVIEW_MILLIS, REVIEW_MILLIS, TimeUnit.MILLISECONDS);
    // This waits for the connection, so that the agent decides calls during startup too.
    client.flush();
  }

  /** Returns the bridged breaker. An application's own implementation stays as it is. */
  CircuitBreaker of(CircuitBreaker breaker) {
    return breaker instanceof CircuitBreakerStateMachine
        ? byOriginal.computeIfAbsent(breaker, original -> new BridgedBreaker(original, services.of(original.getName()), this))
        : breaker;
  }

  void forget(CircuitBreaker breaker) {
    BridgedBreaker removed = byOriginal.remove(breaker instanceof BridgedBreaker bridged ? bridged.original : breaker);
    if (removed != null) {
      removed.retire();
    }
  }

  /** Returns whether the agent answers, and logs a change. */
  boolean checkAgent() {
    boolean hasAgent = client.isAgentAvailable();
    if (hadAgent.get() != hasAgent && hadAgent.getAndSet(hasAgent) != hasAgent) {
      LOG.log(hasAgent ? Level.INFO : Level.WARNING, hasAgent
          ? "the breakerd agent is available again"
          : "the breakerd agent is unavailable, so resilience4j takes over; check `breakerctl status` and breakerd.socket");
    }
    return hasAgent;
  }

  @Override
  public void close() {
    registration.close();
    reviews.shutdown();
    byOriginal.values().forEach(BridgedBreaker::retire);
  }
}
