package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;

import breakerd.FakeBreakerClient;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import java.util.List;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreakerFactory;
import org.springframework.context.ConfigurableApplicationContext;
import reactor.core.publisher.Mono;

/** Compares traces and meters with those of the same application without the bridge. */
@Tag("system")
class ObservationTest {
  private static final String NO_SERVER = "spring.main.web-application-type=none";
  private static ConfigurableApplicationContext plain;
  private static ConfigurableApplicationContext bridged;

  @BeforeAll
  static void start() {
    plain = Shop.start(null, NO_SERVER, "spring.autoconfigure.exclude="
        + BridgeAutoConfiguration.class.getName() + "," + FactoryAutoConfiguration.class.getName());
    bridged = Shop.start(new FakeBreakerClient(), NO_SERVER);
  }

  @AfterAll
  static void stop() {
    plain.close();
    bridged.close();
  }

  @Test
  void callOnTheFactorysThreadContinuesTheTrace() {
    assertThat(observations(bridged)).isEqualTo(observations(plain)).containsExactly("request", "spring.cloud.circuitbreaker");
  }

  @Test
  void metersKeepTheirNamesAndTags() {
    assertThat(meters(bridged)).isEqualTo(meters(plain))
        .anyMatch(meter -> meter.matches("resilience4j.circuitbreaker.calls.*group=none.*name=pay.*"))
        .anyMatch(meter -> meter.matches("resilience4j.circuitbreaker.state.*name=unsubscribed.*"));
  }

  private static List<String> observations(ConfigurableApplicationContext shop) {
    ObservationRegistry registry = shop.getBean(ObservationRegistry.class);
    CircuitBreakerFactory<?, ?> factory = shop.getBean(CircuitBreakerFactory.class);
    return Observation.createNotStarted("request", registry).observe(() -> factory.create("traced").run(() -> {
      Observation.Context call = registry.getCurrentObservation().getContext();
      return List.of(call.getParentObservation().getContextView().getName(), call.getName());
    }));
  }

  private static List<String> meters(ConfigurableApplicationContext shop) {
    for (Style style : Style.values()) {
      style.call(shop, style.name(), Mono.just("ok"));
      style.call(shop, style.name(), Mono.error(new IllegalStateException()));
    }
    shop.getBean(ReactiveCircuitBreakerFactory.class).create("unsubscribed").run(Mono.empty());
    return shop.getBean(MeterRegistry.class).getMeters().stream().map(meter -> meter.getId().getName() + meter.getId().getTags())
        .filter(meter -> meter.startsWith("resilience4j") || meter.startsWith("spring.cloud")).sorted().toList();
  }
}
