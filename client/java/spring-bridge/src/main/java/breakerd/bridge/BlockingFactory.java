package breakerd.bridge;

import breakerd.Service;
import java.util.function.Function;
import java.util.function.Supplier;
import org.springframework.cloud.client.circuitbreaker.CircuitBreaker;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ConfigBuilder;

/** Spring Cloud's factory without resilience4j. The agent has the policies, so a breaker's only setting is its name. */
final class BlockingFactory extends CircuitBreakerFactory<String, ConfigBuilder<String>> {
  private final Services services;
  private volatile Function<String, String> names = Function.identity();

  BlockingFactory(Services services) {
    this.services = services;
  }

  @Override
  public CircuitBreaker create(String id) {
    Service service = services.of(names.apply(id));
    return new CircuitBreaker() {
      @Override
      public <T> T run(Supplier<T> call, Function<Throwable, T> fallback) {
        try {
          return service.execute(call::get);
        } catch (Throwable error) {
          return fallback.apply(error);
        }
      }
    };
  }

  @Override
  protected ConfigBuilder<String> configBuilder(String id) {
    return () -> names.apply(id);
  }

  @Override
  public void configureDefault(Function<String, String> nameOfId) {
    names = nameOfId;
  }
}
