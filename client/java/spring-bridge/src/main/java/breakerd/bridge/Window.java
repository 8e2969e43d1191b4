package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Consumer;

/** The process's own calls while the agent decides alone, in resilience4j's sliding window. It never opens. */
final class Window {
  final CircuitBreaker recorder;
  private final LongAdder rejected = new LongAdder();

  /** {@code onOpenRequest} receives the requests of the application's {@code transitionOnResult}. */
  Window(CircuitBreaker original, Consumer<CircuitBreakerConfig.TransitionCheckResult> onOpenRequest) {
    CircuitBreakerConfig config = original.getCircuitBreakerConfig();
    recorder = CircuitBreaker.of(original.getName(), CircuitBreakerConfig.from(config).transitionOnResult(result -> {
      CircuitBreakerConfig.TransitionCheckResult check = config.getTransitionOnResult().apply(result);
      if (check.isTransitionToOpen()) {
        onOpenRequest.accept(check);
      }
      return check;
    }).build());
    clear();
  }

  void clear() {
    recorder.transitionToMetricsOnlyState();
    rejected.reset();
  }

  void countRejection() {
    rejected.increment();
  }

  /** Returns the metrics of a state machine, and adds the calls that the agent has rejected. */
  CircuitBreaker.Metrics withRejections(CircuitBreaker machine) {
    return new Counts(machine.getMetrics(), rejected);
  }

  private record Counts(CircuitBreaker.Metrics calls, LongAdder rejected) implements CircuitBreaker.Metrics {
    @Override
    public long getNumberOfNotPermittedCalls() {
      return calls.getNumberOfNotPermittedCalls() + rejected.sum();
    }

    @Override
    public float getFailureRate() {
      return calls.getFailureRate();
    }

    @Override
    public float getSlowCallRate() {
      return calls.getSlowCallRate();
    }

    @Override
    public int getNumberOfSlowCalls() {
      return calls.getNumberOfSlowCalls();
    }

    @Override
    public int getNumberOfSlowSuccessfulCalls() {
      return calls.getNumberOfSlowSuccessfulCalls();
    }

    @Override
    public int getNumberOfSlowFailedCalls() {
      return calls.getNumberOfSlowFailedCalls();
    }

    @Override
    public int getNumberOfBufferedCalls() {
      return calls.getNumberOfBufferedCalls();
    }

    @Override
    public int getNumberOfFailedCalls() {
      return calls.getNumberOfFailedCalls();
    }

    @Override
    public int getNumberOfSuccessfulCalls() {
      return calls.getNumberOfSuccessfulCalls();
    }
  }
}
