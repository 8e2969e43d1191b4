package breakerd.balancers;

import breakerd.spring.BreakerInterceptor;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.io.TempDir;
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

/** An agent, two instances, and the applications that call them. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class SpringCloudShops {
  static final int DEAD = 0;

  Host host;
  Replica healthy;
  Replica sick;
  ConfigurableApplicationContext weighted;
  ConfigurableApplicationContext twin;
  ConfigurableApplicationContext uneven;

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

  static final class Replica {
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

  static Runnable caller(ConfigurableApplicationContext shop, String service) {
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

  int failures(int calls, Runnable call) {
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
}
