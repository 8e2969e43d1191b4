package breakerd.balancers;

import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.spring.BreakerInterceptor;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.client.RestClient;
import org.springframework.web.reactive.function.client.WebClient;
import reactor.core.Disposable;
import reactor.core.publisher.Mono;

/** Spring Cloud LoadBalancer at two instances, beside a twin without the property. Each test has its own service. */
@Timeout(120)
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class SpringCloudTest {
  private static final int DEAD = 0;

  private Host host;
  private Replica healthy;
  private Replica sick;
  private ConfigurableApplicationContext weighted;
  private ConfigurableApplicationContext twin;
  private ConfigurableApplicationContext uneven;

  @FeignClient("feign-dead")
  interface Dead {
    @GetMapping("/")
    void get();
  }

  @FeignClient("feign-failing")
  interface Failing {
    @GetMapping("/")
    void get();
  }

  @Configuration(proxyBeanMethods = false)
  @EnableAutoConfiguration
  @EnableFeignClients(clients = {Dead.class, Failing.class})
  static class Shop {
    @Bean
    @LoadBalanced
    RestClient.Builder rest() {
      return RestClient.builder();
    }

    @Bean
    @LoadBalanced
    WebClient.Builder web() {
      return WebClient.builder();
    }
  }

  private static final class Replica {
    final AtomicInteger calls = new AtomicInteger();
    final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    final String address = "127.0.0.1:" + server.getAddress().getPort();
    volatile int status = 204;
    volatile int failsEvery = Integer.MAX_VALUE;

    Replica() throws IOException {
      server.createContext("/", exchange -> {
        try (exchange) {
          boolean fails = calls.incrementAndGet() % failsEvery == 0;
          if (status != DEAD) {
            exchange.sendResponseHeaders(fails ? 500 : status, -1);
          }
        }
      });
      server.start();
    }
  }

  @BeforeAll
  void start(@TempDir Path directory) throws IOException {
    // Shadow mode keeps the agent's weights equal, even if a busy machine delays calls.
    host = new Host(directory, "services: {rest-canary: {circuit_breaker: {enforce: 0%}}}");
    healthy = new Replica();
    sick = new Replica();
    weighted = run("--breakerd.load-balancer.enabled=true");
    twin = run();
    uneven = runWithSpringWeights();
  }

  @AfterAll
  void stop() throws InterruptedException {
    host.stop();
    healthy.server.stop(0);
    sick.server.stop(0);
    weighted.close();
    twin.close();
    uneven.close();
  }

  private ConfigurableApplicationContext runWithSpringWeights() {
    return run("--breakerd.load-balancer.enabled=true", "--spring.cloud.loadbalancer.configurations=weighted",
        "--spring.cloud.loadbalancer.retry.enabled=true", "--spring.cloud.loadbalancer.retry.retryable-status-codes=503");
  }

  private ConfigurableApplicationContext run(String... arguments) {
    SpringApplicationBuilder shop = new SpringApplicationBuilder(Shop.class).web(WebApplicationType.NONE)
        .properties("logging.level.root=error", "spring.main.banner-mode=off")
        .initializers(context -> context.getBeanFactory().registerSingleton("client", host.client));
    for (String service : List.of("rest-dead", "rest-failing", "rest-drained", "web-dead", "web-failing", "web-cancelled",
        "feign-dead", "feign-failing", "guarded", "rest-canary", "rest-heavy", "web-retried")) {
      String key = "spring.cloud.discovery.client.simple.instances." + service;
      shop.properties(key + "[0].uri=http://" + healthy.address, key + "[1].uri=http://" + sick.address);
    }
    for (String heavy : List.of("rest-canary[0]", "rest-heavy[1]", "web-retried[0]")) {
      shop.properties("spring.cloud.discovery.client.simple.instances." + heavy + ".metadata.weight=99");
    }
    return shop.run(arguments);
  }

  private static Runnable caller(ConfigurableApplicationContext shop, String service) {
    if (service.startsWith("feign")) {
      return service.endsWith("dead") ? shop.getBean(Dead.class)::get : shop.getBean(Failing.class)::get;
    } else if (service.startsWith("web")) {
      WebClient web = shop.getBean(WebClient.Builder.class).build();
      return () -> web.get().uri("http://" + service).retrieve().toBodilessEntity().block();
    }
    RestClient.Builder builder = shop.getBean(RestClient.Builder.class).clone();
    if (service.equals("guarded")) {
      builder.requestFactory(shop.getBean(BreakerInterceptor.class).around(new SimpleClientHttpRequestFactory()));
    }
    RestClient rest = builder.build();
    return () -> rest.get().uri("http://" + service).retrieve().toBodilessEntity();
  }

  private int failures(int calls, Runnable call) {
    healthy.calls.set(0);
    sick.calls.set(0);
    int failures = 0;
    for (int index = 0; index < calls; index++) {
      try {
        call.run();
      } catch (RuntimeException failed) {
        failures++;
      }
      host.client.flush();
    }
    return failures;
  }

  @ParameterizedTest
  @ValueSource(strings = {"rest-dead", "rest-failing", "web-dead", "web-failing", "feign-dead", "feign-failing"})
  void sickInstanceIsAvoided(String service) {
    sick.status = service.endsWith("dead") ? DEAD : 503;
    assertEquals(10, failures(20, caller(twin, service)));
    assertAvoidsSick(service);
  }

  @Test
  void instanceThatTheInterceptorRejectsIsAvoided() throws Exception {
    sick.status = 204;
    host.forceOpen(sick.address);
    assertAvoidsSick("guarded");
  }

  private void assertAvoidsSick(String service) {
    int lost = failures(200, caller(weighted, service));
    assertTrue(lost <= 40, service + ": " + lost + " of 200");
    assertEquals(200 - lost, healthy.calls.get());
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
    int lost = failures(300, caller(uneven, "rest-heavy"));
    assertTrue(lost <= 100, lost + " of 300");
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
    await().forever().untilTrue(isSent);
    exchange.dispose();
    assertEquals(0, failures(60, caller(weighted, "web-cancelled")));
    assertTrue(Math.min(healthy.calls.get(), sick.calls.get()) >= 5, sick.calls + " of 60");
  }
}
