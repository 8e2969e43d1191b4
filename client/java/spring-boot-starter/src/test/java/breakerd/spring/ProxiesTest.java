package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.support.RestClientAdapter;
import org.springframework.web.service.annotation.GetExchange;
import org.springframework.web.service.invoker.HttpServiceProxyFactory;

/** Guards and fallbacks on each kind of bean and proxy. */
class ProxiesTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class)).withBean(BreakerClient.class, () -> fake);

  /** A client whose fallback has a guard and a fallback of its own. */
  public interface Stock {
    @GetExchange("/")
    @Guarded(service = "stock", fallback = "stored")
    String level();

    @Guarded(service = "store", fallback = "unknown")
    default String stored(Exception cause) {
      return "stored";
    }

    private String unknown(Exception cause) {
      return "unknown";
    }
  }

  @Transactional
  interface Items {
    @Guarded(service = "db", fallback = "none")
    String find();

    @Guarded(service = "db", fallback = "queue")
    String save();

    default String none() {
      return "none";
    }

    @Transactional
    default String queue() {
      return "queued";
    }
  }

  @Transactional
  static class Orders {
    @Guarded(service = "db", fallback = "none")
    public String find() {
      return "order";
    }

    public String none() {
      return "none";
    }
  }

  static class Handwritten implements Stock {
    @Override
    public String level() {
      return down();
    }
  }

  static class Rates {
    private final List<String> stored = List.of("stored");

    @Autowired
    private Rates self;

    @Guarded(service = "first", fallback = "second")
    public String first() {
      return down();
    }

    @Guarded(service = "second", fallback = "first")
    public String second() {
      return down();
    }

    @Guarded(service = "rates", fallback = "lastKnown")
    public String rate() {
      return down();
    }

    public String throughSelf() {
      return self.rate();
    }

    final String lastKnown() {
      return stored.get(0);
    }
  }

  private static <T> T down() {
    throw new IllegalStateException("down");
  }

  static Stream<Object> clients() {
    RestClient http = RestClient.builder().requestFactory((address, method) -> down()).build();
    Stock lambda = ProxiesTest::down;
    // Feign and MyBatis make plain proxies. Spring Data makes one whose target lacks the interface.
    InvocationHandler handler = (proxy, method, arguments) -> AopUtils.invokeJoinpointUsingReflection(lambda, method, arguments);
    ProxyFactory repository = new ProxyFactory(Stock.class,
        (MethodInterceptor) invocation -> handler.invoke(null, invocation.getMethod(), invocation.getArguments()));
    repository.setTarget(new Object());
    return Stream.of(HttpServiceProxyFactory.builderFor(RestClientAdapter.create(http)).build().createClient(Stock.class),
        Proxy.newProxyInstance(Stock.class.getClassLoader(), new Class<?>[] {Stock.class}, handler),
        repository.getProxy(), lambda, new Handwritten(), new ProxyFactory(new Handwritten()).getProxy());
  }

  @ParameterizedTest
  @MethodSource("clients")
  void interfaceAndItsFallbackAreGuarded(Stock client) {
    runner.withBean(Stock.class, () -> client).run(context -> {
      assertThat(context.getBean(Stock.class).level()).isEqualTo("stored");
      fake.openBreaker("stock");
      fake.openBreaker("store");
      assertThat(context.getBean(Stock.class).level()).isEqualTo("unknown");
      assertThat(fake.outcomes("stock")).extracting(Outcome::result).containsExactly(Result.FAILURE);
      assertThat(fake.outcomes("store")).containsExactly(Outcome.SUCCESS);
    });
  }

  @Test
  void fallbackNeedsTransactionOnlyIfItDeclaresOne() {
    MethodInterceptor failedBegin = invocation -> down();
    ProxyFactory orders = new ProxyFactory(new Orders());
    orders.addAdvice(failedBegin);
    runner.withBean(Orders.class, () -> (Orders) orders.getProxy())
        .withBean(Items.class, () -> ProxyFactory.getProxy(Items.class, failedBegin)).run(context -> {
          assertThat(context.getBean(Orders.class).find()).isEqualTo("none");
          assertThat(context.getBean(Items.class).find()).isEqualTo("none");
          assertThatThrownBy(context.getBean(Items.class)::save).hasMessage("down");
        });
  }

  @Test
  void referencesAndFallbacksMayBeCircular() {
    runner.withAllowCircularReferences(true).withBean(Rates.class).run(context -> {
      assertThat(context.getBean(Rates.class).throughSelf()).isEqualTo("stored");
      assertThatThrownBy(context.getBean(Rates.class)::first).hasMessage("down");
      assertThat(fake.outcomes("first")).hasSize(1);
    });
  }
}
