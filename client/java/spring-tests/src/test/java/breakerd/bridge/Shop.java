package breakerd.bridge;

import breakerd.BreakerClient;
import io.github.resilience4j.circuitbreaker.annotation.CircuitBreaker;
import io.github.resilience4j.retry.annotation.Retry;
import java.net.URI;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.web.bind.annotation.GetMapping;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** An application that knows only resilience4j and Spring Cloud. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
@EnableFeignClients(clients = Shop.Stock.class)
@Import(Shop.Methods.class)
final class Shop {
  private Shop() {}

  static ConfigurableApplicationContext start(BreakerClient client, String... properties) {
    return new SpringApplicationBuilder(Shop.class)
        .initializers(context -> Optional.ofNullable(client)
            .ifPresent(given -> context.getBeanFactory().registerSingleton("client", given)))
        .properties(properties).run();
  }

  @FeignClient(name = "stock", url = "http://127.0.0.1")
  interface Stock {
    @GetMapping("/count")
    String count(URI server);
  }

  static class Methods {
    @CircuitBreaker(name = "#root.args[0]")
    public String blocking(String name, Supplier<String> call) {
      return call.get();
    }

    @CircuitBreaker(name = "#root.args[0]")
    public CompletableFuture<String> future(String name, Mono<String> call) {
      return call.toFuture();
    }

    @CircuitBreaker(name = "#root.args[0]")
    public Mono<String> mono(String name, Mono<String> call) {
      return call;
    }

    @CircuitBreaker(name = "#root.args[0]")
    public Flux<String> flux(String name, Flux<String> call) {
      return call;
    }

    @Retry(name = "retried", fallbackMethod = "later")
    @CircuitBreaker(name = "retried")
    public String retried() {
      throw new IllegalStateException();
    }

    String later(Exception cause) {
      return cause.getClass().getSimpleName();
    }
  }
}
