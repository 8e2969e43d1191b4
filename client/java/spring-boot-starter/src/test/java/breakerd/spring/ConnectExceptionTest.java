package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import breakerd.BreakerClient;
import breakerd.BreakerEvent;
import breakerd.FakeBreakerClient;
import breakerd.RejectedException;
import breakerd.Service;
import java.io.IOException;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.retry.support.RetryTemplate;
import org.springframework.web.client.ResourceAccessException;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;

/** With the option, a rejection is a refused connection to the application, and still a rejection to the library. */
@Tag("system")
class ConnectExceptionTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final BreakerInterceptor breaker = new BreakerInterceptor(fake, request -> "pay").rejectAsConnectException();
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class)).withBean(BreakerClient.class, () -> fake);
  private final Socket refusing = new Socket();
  private final String host;

  static class Shop {
    @Guarded(service = "shop", fallback = "later")
    public String buy(Supplier<String> call) {
      return call.get();
    }

    @Guarded(service = "shop", fallback = "unreachable")
    public String list(Supplier<String> call) {
      return call.get();
    }

    @Guarded(service = "shop", fallback = "invalid")
    public String sell(Supplier<String> call) {
      return call.get();
    }

    String later(Supplier<String> call, RejectedException cause) {
      return "rejected";
    }

    String later(Supplier<String> call, ResourceAccessException cause) {
      return "unreachable";
    }

    String unreachable(Supplier<String> call, ResourceAccessException cause) {
      return "unreachable";
    }

    String invalid(Supplier<String> call, IllegalStateException cause) {
      return "invalid";
    }
  }

  ConnectExceptionTest() throws IOException {
    refusing.bind(new InetSocketAddress("127.0.0.1", 0));
    host = "127.0.0.1:" + refusing.getLocalPort();
    fake.openBreaker("pay");
  }

  @AfterEach
  void close() throws IOException {
    refusing.close();
  }

  private String get(BreakerInterceptor guard) {
    return new RestTemplate(guard.around(new SimpleClientHttpRequestFactory())).getForObject("http://" + host, String.class);
  }

  @Test
  void retryRuleAppliesAsToARefusedConnection() {
    RestClient plain =
        RestClient.builder().baseUrl("http://" + host).requestFactory(new SimpleClientHttpRequestFactory()).build();
    RestClient intercepted = plain.mutate().requestInterceptor(breaker).build();
    List<Supplier<Object>> calls =
        List.of(() -> plain.get().retrieve().toBodilessEntity(), () -> intercepted.get().retrieve().toBodilessEntity(),
            () -> get(breaker));
    for (Supplier<Object> call : calls) {
      List<Integer> attempts = new ArrayList<>();
      assertThatThrownBy(() -> RetryTemplate.builder().retryOn(ResourceAccessException.class).build().execute(context -> {
        attempts.add(context.getRetryCount());
        return call.get();
      })).isInstanceOf(ResourceAccessException.class).cause().isExactlyInstanceOf(ConnectException.class);
      assertThat(attempts).containsExactly(0, 1, 2);
    }
    assertThat(fake.rejections("pay")).isEqualTo(6);
  }

  @Test
  void libraryStillSeesARejection() {
    List<BreakerEvent> events = new ArrayList<>();
    fake.listen(events::add);
    Throwable error = catchThrowable(() -> get(breaker));
    assertThat(events).containsExactly(new BreakerEvent.Rejected("pay", (RejectedException) error.getCause().getCause()));
    Service shop = fake.service("shop");
    assertThat(shop.retries().allows(error)).isFalse();
    assertThat(shop.<Object, RuntimeException>execute(() -> get(breaker), cause -> cause)).isInstanceOf(RejectedException.class);
    assertThat(shop.<Object>callAsync(() -> CompletableFuture.supplyAsync(() -> get(breaker)), CompletableFuture::completedFuture)
        .join()).isInstanceOf(RejectedException.class);
    assertThat(shop.<Object>policyFallback(Object.class, json -> json).execute("key", () -> get(breaker), cause -> cause).value())
        .isInstanceOf(RejectedException.class);
    assertThat(fake.outcomes("shop")).isEmpty();
  }

  @Test
  void guardedFallbackTakesTheRejectionOrElseTheClientsException() {
    runner.withBean(Shop.class).run(context -> {
      Shop shop = context.getBean(Shop.class);
      assertThat(shop.buy(() -> get(breaker))).isEqualTo("rejected");
      assertThat(shop.list(() -> get(breaker))).isEqualTo("unreachable");
      assertThatThrownBy(() -> shop.sell(() -> get(breaker))).isInstanceOf(ResourceAccessException.class);
      assertThat(fake.outcomes("shop")).isEmpty();
    });
  }

  @Test
  void propertyEnablesTheOption() {
    fake.openBreaker(host);
    runner.run(context ->
        assertThatThrownBy(() -> get(context.getBean(BreakerInterceptor.class))).isInstanceOf(RejectedException.class));
    runner.withPropertyValues("breakerd.reject-as-connect-exception=true").run(context ->
        assertThatThrownBy(() -> get(context.getBean(BreakerInterceptor.class)))
            .isInstanceOf(ResourceAccessException.class).hasRootCauseInstanceOf(RejectedException.class));
  }
}
