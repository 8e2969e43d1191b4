package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.resilience4j.circuitbreaker.event.CircuitBreakerOnErrorEvent;
import java.time.Duration;
import org.junit.jupiter.api.Test;

class VerdictsTest {
  @Test
  void failureHasOnlyItsOwnClasses() {
    Throwable error = new IllegalStateException(new IllegalArgumentException());
    assertThat(Verdicts.outcome(new CircuitBreakerOnErrorEvent("pay", Duration.ZERO, error), error).classes())
        .containsExactly("resilience4j", "IllegalStateException", "RuntimeException", "Exception", "Throwable");
  }
}
