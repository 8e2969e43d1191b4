package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Consumer;

/** The process's own calls while the agent decides, in resilience4j's sliding window. It never opens. */
final class Window implements CircuitBreaker.Metrics {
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

  @Override
  public long getNumberOfNotPermittedCalls() {
    return rejected.sum();
  }

  @Override
  public float getFailureRate() {
    return recorder.getMetrics().getFailureRate();
  }

  @Override
  public float getSlowCallRate() {
    return recorder.getMetrics().getSlowCallRate();
  }

  @Override
  public int getNumberOfSlowCalls() {
    return recorder.getMetrics().getNumberOfSlowCalls();
  }

  @Override
  public int getNumberOfSlowSuccessfulCalls() {
    return recorder.getMetrics().getNumberOfSlowSuccessfulCalls();
  }

  @Override
  public int getNumberOfSlowFailedCalls() {
    return recorder.getMetrics().getNumberOfSlowFailedCalls();
  }

  @Override
  public int getNumberOfBufferedCalls() {
    return recorder.getMetrics().getNumberOfBufferedCalls();
  }

  @Override
  public int getNumberOfFailedCalls() {
    return recorder.getMetrics().getNumberOfFailedCalls();
  }

  @Override
  public int getNumberOfSuccessfulCalls() {
    return recorder.getMetrics().getNumberOfSuccessfulCalls();
  }
}
