package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;

class OtherAdviceTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final List<Runnable> submitted = new ArrayList<>();
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class))
      .withUserConfiguration(Features.class)
      .withBean("client", BreakerClient.class, () -> fake)
      .withBean("prices", Prices.class)
      .withBean(CacheManager.class, ConcurrentMapCacheManager::new)
      .withBean("taskExecutor", Executor.class, () -> submitted::add);

  @EnableAsync
  @EnableCaching(order = 0)
  static class Features {}

  /** Has the order of resilience4j's retry, and a fallback of its own. */
  static class Retries {
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor retry() {
      NameMatchMethodPointcutAdvisor advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) invocation -> {
        for (int attempt = 1; ; attempt++) {
          try {
            return ((ProxyMethodInvocation) invocation).invocableClone().proceed();
          } catch (IllegalStateException error) {
            if (attempt == 2) {
              return "unknown";
            }
          }
        }
      });
      advisor.setMappedName("level");
      advisor.setOrder(Ordered.LOWEST_PRECEDENCE - 5);
      return advisor;
    }
  }

  static class Stock {
    /** Puts the advice of the cache before that of the retry. */
    @Cacheable("units")
    public String unit() {
      return "kg";
    }

    @Guarded(service = "stock")
    public String level() {
      throw new IllegalStateException();
    }
  }

  static class Prices {
    @Cacheable("prices")
    @Guarded(service = "prices", fallback = "estimate")
    public String price(String item) {
      return "exact";
    }

    @Async
    @Guarded(service = "prices")
    public void refresh() {
      throw new IllegalStateException();
    }

    private String estimate(String item) {
      return "estimated";
    }
  }

  @Test
  void cacheHitsAreNotCallsAndFallbacksAreNotCached() {
    runner.run(context -> {
      Prices prices = context.getBean(Prices.class);
      prices.price("tea");
      fake.openBreaker("prices");
      assertThat(List.of(prices.price("tea"), prices.price("rice"))).containsExactly("exact", "estimated");
      fake.closeBreaker("prices");
      assertThat(List.of(prices.price("tea"), prices.price("rice"))).containsOnly("exact");
      assertThat(fake.outcomes("prices")).hasSize(2);
    });
  }

  @Test
  void eachAttemptOfRetryCounts() {
    runner.withUserConfiguration(Retries.class).withBean(Stock.class).run(context -> {
      assertThat(context.getBean(Stock.class).level()).isEqualTo("unknown");
      assertThat(fake.outcomes("stock")).extracting(Outcome::result).containsExactly(Result.FAILURE, Result.FAILURE);
    });
  }

  @Test
  void asyncMethodCountsWhenItRuns() {
    runner.run(context -> {
      context.getBean(Prices.class).refresh();
      assertThat(fake.outcomes("prices")).isEmpty();
      submitted.forEach(Runnable::run);
      assertThat(fake.outcomes("prices")).extracting(Outcome::result).containsExactly(Result.FAILURE);
    });
  }

  @Test
  void clientIsClosedAfterGuardedBeans() {
    runner.run(context -> assertThat(context.getBeanFactory().getDependentBeans("client")).contains("prices"));
  }
}
