package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.RejectedException;
import breakerd.Service;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.circuitbreaker.internal.InMemoryCircuitBreakerRegistry;
import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreaker;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreakerFactory;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

@Tag("system")
class ConfigurationTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final ApplicationContextRunner plain = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BridgeAutoConfiguration.class, FactoryAutoConfiguration.class));
  private final ApplicationContextRunner runner = plain.withBean(BreakerClient.class, () -> fake);

  @Test
  void resilience4jApplicationGainsNoSecondGuard() {
    runner.run(context ->
        assertThat(context).doesNotHaveBean(CircuitBreakerFactory.class).doesNotHaveBean(ClientHttpRequestInterceptor.class));
  }

  @Test
  void bridgeAndHealthCanBeTurnedOff() {
    runner.withPropertyValues("breakerd.resilience4j.enabled=false", "management.health.defaults.enabled=false")
        .withBean(CircuitBreakerRegistry.class, CircuitBreakerRegistry::ofDefaults)
        .run(context -> assertThat(context).doesNotHaveBean("breakerdHealthIndicator")
            .getBean(CircuitBreakerRegistry.class).isInstanceOf(InMemoryCircuitBreakerRegistry.class));
  }

  @Test
  void localBreakerAppliesToOtherCallsOnly() {
    plain.withBean(CircuitBreakerRegistry.class, CircuitBreakerRegistry::ofDefaults).withPropertyValues(
        "breakerd.socket=/nonexistent/agent.sock", "breakerd.local-breaker.enabled=true", "breakerd.local-breaker.failures=1",
        "breakerd.local-breaker.wait=1h").run(context -> {
          Service service = context.getBean(BreakerClient.class).service("pay");
          service.acquire().report(Outcome.TIMEOUT);
          assertThatThrownBy(service::acquire).isInstanceOf(RejectedException.class);
          assertThat(context.getBean(CircuitBreakerRegistry.class).circuitBreaker("pay").tryAcquirePermission()).isTrue();
        });
  }

  @ParameterizedTest
  @ValueSource(strings = {"server.tomcat.threads.max=12", "breakerd.workers=12"})
  @StoppedClock
  void workersAreReservedWhileResilience4jDecides(String size) throws InterruptedException {
    var requestsEnd = new CompletableFuture<Void>();
    try (var shop = Shop.start(null, size, "breakerd.socket=/nonexistent/agent.sock", "breakerd.local-breaker.enabled=true")) {
      var pay = shop.getBean(CircuitBreakerRegistry.class).circuitBreaker("pay");
      IntStream.range(0, 20).forEach(call -> pay.executeRunnable(() -> {}));
      occupyWorkers(shop, 10, requestsEnd);
      IntStream.range(0, 9).forEach(call -> pay.acquirePermission());
      // The first call beyond the share waits for the service's patience.
      var waiting = shop.getBean(BreakerClient.class).service("pay").acquireForBlockedThread();
      VirtualClock.advance(Duration.ofSeconds(3));
      assertThatThrownBy(waiting::join).hasCauseInstanceOf(RejectedException.class);
      assertThatThrownBy(pay::acquirePermission).isInstanceOf(CallNotPermittedException.class);
      assertThat(pay.tryAcquirePermission()).as("an asynchronous call").isEqualTo(size.startsWith("server"));
      assertThatThrownBy(shop.getBean(BreakerClient.class).service("pay")::acquire).hasMessageContaining("9 of 12 workers");
      requestsEnd.complete(null);
    }
  }

  @Test
  void backgroundCallsTakeNoIdleWorker() {
    try (var shop = Shop.start(null, "server.tomcat.threads.max=13", "breakerd.socket=/nonexistent/agent.sock",
        "breakerd.local-breaker.enabled=true")) {
      Service pay = shop.getBean(BreakerClient.class).service("pay");
      pay.execute(() -> 1);
      assertThat(IntStream.range(0, 13).mapToObj(call -> pay.acquire()).toList()).hasSize(13);
    }
  }

  /** The server's classes differ between Spring Boot 3 and 4. */
  private static void occupyWorkers(Object shop, int workers, CompletableFuture<Void> until) throws InterruptedException {
    Executor executor =
        (Executor) new BeanWrapperImpl(shop).getPropertyValue("webServer.tomcat.connector.protocolHandler.executor");
    CountDownLatch idle = new CountDownLatch(workers);
    IntStream.range(0, workers).forEach(worker -> executor.execute(() -> {
      idle.countDown();
      until.join();
    }));
    idle.await();
  }

  @Test
  void factoriesWorkWithoutResilience4j() {
    runner.withClassLoader(new FilteredClassLoader("io.github.resilience4j")).run(context -> {
      var blocking = context.getBean(CircuitBreakerFactory.class).create("pay");
      ReactiveCircuitBreaker reactive = context.getBean(ReactiveCircuitBreakerFactory.class).create("pay");
      fake.openAfter("pay", 1);
      assertThat(blocking.run(() -> "ok")).isEqualTo("ok");
      assertThat(reactive.run(Mono.empty()).block()).isNull();
      assertThat(reactive.run(Flux.range(1, 9)).take(2).blockLast()).isEqualTo(2);
      reactive.run(Mono.never()).subscribe().dispose();
      assertThat(reactive.<Object>run(Mono.error(new IOException()), Mono::just).block()).isInstanceOf(IOException.class);
      assertThat(reactive.<Object>run(Flux.just("ok"), Flux::just).blockLast()).isInstanceOf(RejectedException.class);
      assertThat(blocking.<Object>run(() -> "ok", error -> error)).isInstanceOf(RejectedException.class);
      assertThat(fake.outcomes("pay")).extracting(Outcome::result)
          .containsExactly(Result.SUCCESS, Result.SUCCESS, Result.SUCCESS, Result.ABANDONED, Result.FAILURE);
    });
  }
}
