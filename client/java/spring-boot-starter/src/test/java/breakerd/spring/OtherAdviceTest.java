package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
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
  @EnableCaching
  static class Features {}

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
