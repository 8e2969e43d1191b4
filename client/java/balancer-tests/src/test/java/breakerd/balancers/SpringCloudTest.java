package breakerd.balancers;

import static breakerd.testing.Conditions.DEADLINE;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.testing.StoppedClock;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.web.reactive.function.client.WebClient;
import reactor.core.Disposable;
import reactor.core.publisher.Mono;

/** Spring Cloud LoadBalancer at two instances, beside a twin without the property. Each test has its own service. */
@Tag("system")
@StoppedClock
class SpringCloudTest extends SpringCloudShops {
  @ParameterizedTest
  @ValueSource(strings = {"rest-dead", "rest-failing", "web-dead", "web-failing", "feign-dead", "feign-failing"})
  void sickInstanceIsAvoided(String service) {
    sick.status = service.endsWith("dead") ? DEAD : 503;
    assertEquals(10, failures(20, caller(twin, service)));
    assertAvoidsSick(caller(weighted, service));
  }

  @Test
  void instanceThatTheInterceptorRejectsIsAvoided() throws Exception {
    sick.status = 204;
    host.forceOpen(sick.address);
    assertAvoidsSick(caller(weighted, "guarded"));
  }

  private void assertAvoidsSick(Runnable call) {
    host.awaitAvoidance(() -> failures(1, call) == 0 && healthy.calls.get() == 1);
  }

  @Test
  void canaryKeepsItsShareBesideConcurrentCallsAndFailures() throws InterruptedException {
    sick.status = 204;
    healthy.calls.set(0);
    sick.calls.set(0);
    healthy.failsEvery = 20;
    ExecutorService threads = Executors.newFixedThreadPool(16);
    try {
      threads.invokeAll(Collections.nCopies(500, Executors.callable(caller(uneven, "rest-canary"))));
    } finally {
      healthy.failsEvery = Integer.MAX_VALUE;
      threads.shutdown();
    }
    assertEquals(List.of(495, 5), List.of(healthy.calls.get(), sick.calls.get()));
  }

  @Test
  void sickInstanceLosesItsLargeShare() {
    sick.status = 503;
    assertAvoidsSick(caller(uneven, "rest-heavy"));
  }

  @Test
  void retryLeavesTheFailedCanary() {
    sick.status = 503;
    assertEquals(0, failures(100, caller(uneven, "web-retried")));
    assertTrue(sick.calls.get() > 0);
  }

  @Test
  void overrideTakesAnInstanceOut() throws Exception {
    host.forceOpen("rest-drained/" + sick.address);
    assertEquals(0, failures(30, caller(weighted, "rest-drained")));
    assertEquals(0, sick.calls.get());
  }

  @Test
  void cancelledExchangeLeavesNoInstanceBusy() {
    sick.status = 204;
    AtomicBoolean isSent = new AtomicBoolean();
    WebClient silent = weighted.getBean(WebClient.Builder.class).clone().exchangeFunction(request -> {
      isSent.set(true);
      return Mono.never();
    }).build();
    Disposable exchange = silent.get().uri("http://web-cancelled").retrieve().toBodilessEntity().subscribe();
    await().atMost(DEADLINE).untilTrue(isSent);
    exchange.dispose();
    assertEquals(0, failures(60, caller(weighted, "web-cancelled")));
    assertTrue(Math.min(healthy.calls.get(), sick.calls.get()) >= 5, sick.calls + " of 60");
  }
}
