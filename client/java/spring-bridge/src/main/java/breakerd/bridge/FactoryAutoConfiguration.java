package breakerd.bridge;

import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreakerFactory;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.Ordered;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.ClassUtils;
import reactor.core.publisher.Mono;

/**
 * Provides Spring Cloud's circuit breaker factories if no other implementation does.
 *
 * <p>This configuration runs after resilience4j's configurations because of its {@code AutoConfigureOrder}, and must not list
 * them in {@code afterName}. Listing them would move them before Micrometer's configurations, and they would then set up
 * neither traces nor meters.
 */
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@AutoConfiguration(
    afterName = {
      "org.springframework.cloud.circuitbreaker.springretry.SpringRetryAutoConfiguration",
      "org.springframework.cloud.circuitbreaker.retry.FrameworkRetryAutoConfiguration",
      "com.alibaba.cloud.circuitbreaker.sentinel.SentinelCircuitBreakerAutoConfiguration",
      "com.alibaba.cloud.circuitbreaker.sentinel.ReactiveSentinelCircuitBreakerAutoConfiguration"},
    beforeName = {
      "org.springframework.cloud.openfeign.FeignAutoConfiguration",
      "org.springframework.cloud.client.CommonsClientAutoConfiguration"})
@ConditionalOnClass(CircuitBreakerFactory.class)
@Conditional(FactoryAutoConfiguration.IsWanted.class)
public class FactoryAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean(CircuitBreakerFactory.class)
  BlockingFactory breakerdCircuitBreakerFactory(Services services) {
    return new BlockingFactory(services);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(Mono.class)
  static class Reactive {
    @Bean
    @ConditionalOnMissingBean(ReactiveCircuitBreakerFactory.class)
    ReactiveFactory breakerdReactiveCircuitBreakerFactory(Services services) {
      return new ReactiveFactory(services);
    }
  }

  /** In a resilience4j application, a new factory could guard annotated Feign clients a second time. */
  static class IsWanted implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      return context.getEnvironment().getProperty("breakerd.factories.enabled", Boolean.class,
          !ClassUtils.isPresent("io.github.resilience4j.circuitbreaker.CircuitBreaker", context.getClassLoader()));
    }
  }
}
