package breakerd.bridge;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.reactor.circuitbreaker.operator.CircuitBreakerOperator;
import io.micrometer.core.instrument.MeterRegistry;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.awaitility.Awaitility;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.web.client.RestClient;
import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** What a whole application reports and shows, with a fake agent. */
@Tag("system")
class ApplicationTest {
  private static final FakeBreakerClient FAKE = new FakeBreakerClient();
  private static ConfigurableApplicationContext shop;
  private static CircuitBreakerRegistry registry;

  @BeforeAll
  static void start() {
    Awaitility.setDefaultPollInterval(Duration.ofMillis(20));
    Awaitility.setDefaultTimeout(DEADLINE);
    shop = Shop.start(FAKE, "breakerd.services.stock=Other,Stock*");
    registry = shop.getBean(CircuitBreakerRegistry.class);
  }

  @AfterAll
  static void stop() {
    shop.close();
  }

  @BeforeEach
  void reset() {
    FAKE.reset();
  }

  @ParameterizedTest
  @EnumSource
  void closedCallsAreAsWithoutTheBridgeAndCountOnce(Style style) {
    List<Object> without = new ArrayList<>();
    List<Object> with = new ArrayList<>();
    String name = "same-" + style;
    CircuitBreaker plain = CircuitBreaker.of(name, predicates(without));
    plain.getEventPublisher().onEvent(event -> without.add(event.getEventType()));
    registry.circuitBreaker(name, predicates(with)).getEventPublisher().onEvent(event -> with.add(event.getEventType()));
    boolean isFlux = style.name().endsWith("FLUX");
    for (Mono<String> call : List.<Mono<String>>of(Mono.just("ok"), Mono.just("bad"), Mono.error(new IllegalStateException()),
        Mono.error(new IllegalArgumentException()), Mono.error(new ArithmeticException()))) {
      without.add(Flux.from(CircuitBreakerOperator.<String>of(plain).apply(isFlux ? call.flux() : call))
          .onErrorResume(error -> Mono.just(error.getClass().getSimpleName())).blockLast());
      with.add(style.call(shop, name, call));
    }
    assertThat(with).isEqualTo(without);
    assertThat(FAKE.outcomes(name)).extracting(Outcome::result).containsExactly(
        Result.SUCCESS, isFlux ? Result.SUCCESS : Result.FAILURE, Result.FAILURE, Result.IGNORED, Result.SUCCESS);
    assertThat(registry.circuitBreaker(name).getMetrics().getNumberOfFailedCalls())
        .isEqualTo(plain.getMetrics().getNumberOfFailedCalls());
  }

  private static CircuitBreakerConfig predicates(List<Object> tested) {
    return CircuitBreakerConfig.custom().recordResult(result -> tested.add("tested") && result.equals("bad"))
        .recordExceptions(IllegalStateException.class).ignoreExceptions(IllegalArgumentException.class).build();
  }

  @ParameterizedTest
  @EnumSource
  void resilience4jDecidesOnlyWithoutAnAgent(Style style) {
    String name = "alone-" + style;
    Supplier<Long> arrivals = () -> Stream.generate(() -> style.call(shop, name, Mono.error(new IllegalStateException())))
        .limit(10).filter("IllegalStateException"::equals).count();
    assertThat(arrivals.get()).isEqualTo(10);
    FAKE.setAgentAvailable(false);
    assertThat(arrivals.get()).isEqualTo(4);
    assertThat(registry.circuitBreaker(name).getState()).isEqualTo(State.OPEN);
    FAKE.setAgentAvailable(true);
    assertThat(arrivals.get()).isEqualTo(10);
    FAKE.openBreaker(name);
    assertThat(arrivals.get()).isZero();
    FAKE.setAgentAvailable(false);
    assertThat(arrivals.get()).as("the probes after a hand-over").isEqualTo(2);
  }

  @ParameterizedTest
  @EnumSource(names = {"FUTURE", "MONO", "FLUX", "OPERATOR", "FACTORY_MONO", "FACTORY_FLUX"})
  void cancelledCallIsAbandoned(Style style) {
    Disposable call = style.guard(shop, "left", Mono.never()).subscribe();
    Mono.fromRunnable(call::dispose).subscribeOn(Style.LOOP).block();
    await().untilAsserted(() -> assertThat(FAKE.outcomes("left")).containsExactly(Outcome.ABANDONED));
  }

  @ParameterizedTest
  @EnumSource(names = {"FACTORY", "FACTORY_MONO", "FACTORY_FLUX"})
  void timeLimiterCountsOneTimeout(Style style) {
    assertThat(style.call(shop, "hasty", Mono.never())).isEqualTo("TimeoutException");
    assertThat(FAKE.outcomes("hasty")).extracting(Outcome::result).containsExactly(Result.TIMEOUT);
  }

  @Test
  void eachAttemptIsACallAndTheFallbackSeesTheRejection() {
    FAKE.openAfter("retried", 4);
    assertThat(shop.getBean(Shop.Methods.class).retried()).isEqualTo("IllegalStateException");
    assertThat(shop.getBean(Shop.Methods.class).retried()).isEqualTo("CallNotPermittedException");
    assertThat(FAKE.outcomes("retried")).hasSize(4);
  }

  @Test
  void feignClientIsGuardedAsItsMappedService() {
    FAKE.openAfter("stock", 1);
    assertThatThrownBy(() -> shop.getBean(Shop.Stock.class).count(address())).cause().hasMessageContaining("404");
    assertThatThrownBy(() -> shop.getBean(Shop.Stock.class).count(address())).hasCauseInstanceOf(CallNotPermittedException.class);
    assertThat(FAKE.outcomes("stock").get(0).classes()).contains("NotFound", "FeignException");
  }

  @Test
  void metersAndActuatorShowTheAgentsState() {
    Style.METHOD.call(shop, "pay", Mono.just("ok"));
    FAKE.openBreaker("pay");
    assertThat(actuator("circuitbreakerevents/pay")).containsOnlyOnce("STATE_TRANSITION").contains("OPEN");
    Style.METHOD.call(shop, "pay", Mono.just("ok"));
    MeterRegistry meters = shop.getBean(MeterRegistry.class);
    String prefix = "resilience4j.circuitbreaker.";
    assertThat(meters.get(prefix + "state").tags("name", "pay", "state", "open").gauge().value()).isOne();
    assertThat(meters.get(prefix + "calls").tags("name", "pay", "kind", "successful").timer().count()).isOne();
    assertThat(meters.get(prefix + "not.permitted.calls").tags("name", "pay").counter().count()).isOne();
    assertThat(actuator("circuitbreakers")).containsPattern("\"pay\":[^}]*\"notPermittedCalls\":1,[^}]*\"state\":\"OPEN\"");
    assertThat(actuator("health/breakerd")).contains("\"UP\"", "\"available\"", "\"pay\":\"open\"");
    FAKE.setAgentAvailable(false);
    assertThat(actuator("health")).contains("\"unavailable\"").doesNotContain("DOWN");
    assertThat(actuator("health/liveness")).contains("UP");
    assertThat(meters.get("breakerd.agent.available").gauge().value()).isZero();
  }

  @Test
  void actuatorsTransitionAppliesAndAnswersWithTheTrueState() {
    assertThat(update("switched", "FORCE_OPEN")).contains("\"FORCED_OPEN\"");
    assertThat(Style.METHOD.call(shop, "switched", Mono.just("ok"))).isEqualTo("CallNotPermittedException");
    assertThat(update("switched", "CLOSE")).contains("\"CLOSED\"");
    assertThat(Style.METHOD.call(shop, "switched", Mono.just("ok"))).isEqualTo("ok");
    FAKE.openBreaker("switched");
    assertThat(update("switched", "CLOSE")).contains("\"OPEN\"");
  }

  private static String update(String breaker, String state) {
    return RestClient.create().post().uri(address() + "/actuator/circuitbreakers/" + breaker)
        .body(Map.of("updateState", state)).retrieve().body(String.class);
  }

  private static URI address() {
    return URI.create("http://127.0.0.1:" + shop.getEnvironment().getProperty("local.server.port"));
  }

  private static String actuator(String path) {
    return RestClient.create().get().uri(address() + "/actuator/" + path).retrieve().body(String.class);
  }
}
