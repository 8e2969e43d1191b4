package breakerd.bridge;

import breakerd.BreakerClient;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.core.registry.RegistryEventConsumer;
import io.github.resilience4j.reactor.circuitbreaker.operator.CircuitBreakerOperator;
import io.github.resilience4j.spring6.circuitbreaker.configure.ReactorCircuitBreakerAspectExt;
import java.util.List;
import java.util.function.BiFunction;
import org.aspectj.lang.ProceedingJoinPoint;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.cloud.circuitbreaker.resilience4j.ReactiveResilience4JCircuitBreakerFactory;
import org.springframework.cloud.circuitbreaker.resilience4j.Resilience4JCircuitBreakerFactory;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.PriorityOrdered;
import reactor.core.publisher.Mono;

/** Bridges resilience4j's beans in place, so that their conditions, customizers and properties apply as before. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(CircuitBreakerRegistry.class)
@ConditionalOnProperty(name = "breakerd.resilience4j.enabled", matchIfMissing = true)
class Resilience4jConfiguration {
  @Bean
  Bridge breakerdBridge(BreakerClient client, Services services) {
    return new Bridge(client, services);
  }

  @Bean
  static Replacer<?> breakerdRegistries(ObjectProvider<Bridge> bridge) {
    return new Replacer<>(CircuitBreakerRegistry.class, (registry, name) -> BridgedRegistry.of(registry, bridge.getObject()));
  }

  /** This consumer passes new breakers to the meters and to the application, before the registry is a bean. */
  @Bean
  @SuppressWarnings("unchecked") // The bean's name implies its type.
  static Replacer<?> breakerdRegistryConsumers(ObjectProvider<Bridge> bridge) {
    return new Replacer<>(RegistryEventConsumer.class, (consumer, name) ->
        name.equals("circuitBreakerRegistryEventConsumer") ? introducing(consumer, bridge.getObject()) : consumer);
  }

  private static RegistryEvents introducing(RegistryEventConsumer<CircuitBreaker> consumer, Bridge bridge) {
    return new RegistryEvents(original -> {
      CircuitBreaker breaker = bridge.of(original);
      if (breaker instanceof BridgedBreaker bridged) {
        bridged.introduce();
      }
      return breaker;
    }, List.of(consumer));
  }

  /** It has priority, so that it also sees beans that other post-processors need. */
  record Replacer<T>(Class<T> type, BiFunction<T, String, Object> replace) implements BeanPostProcessor, PriorityOrdered {
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
      return type.isInstance(bean) ? replace.apply(type.cast(bean), name) : bean;
    }

    @Override
    public int getOrder() {
      return LOWEST_PRECEDENCE;
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass({ReactorCircuitBreakerAspectExt.class, CircuitBreakerOperator.class, Mono.class, ProceedingJoinPoint.class})
  static class ReactiveMethods {
    @Bean
    static Replacer<?> breakerdReactorAspects() {
      return new Replacer<>(ReactorCircuitBreakerAspectExt.class,
          (aspect, name) -> aspect.getClass() == ReactorCircuitBreakerAspectExt.class ? new ReactorAspect() : aspect);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(Resilience4JCircuitBreakerFactory.class)
  static class Factories {
    /** A customizer may have given the factory a registry that is no bean. */
    @Bean
    static Replacer<?> breakerdFactories(ObjectProvider<Bridge> bridge) {
      return new Replacer<>(Resilience4JCircuitBreakerFactory.class, (factory, name) -> {
        factory.configureCircuitBreakerRegistry(BridgedRegistry.of(factory.getCircuitBreakerRegistry(), bridge.getObject()));
        return factory;
      });
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass({ReactiveResilience4JCircuitBreakerFactory.class, CircuitBreakerOperator.class, Mono.class})
  static class ReactiveFactories {
    @Bean
    static Replacer<?> breakerdReactiveFactories(ObjectProvider<Bridge> bridge) {
      return new Replacer<>(ReactiveResilience4JCircuitBreakerFactory.class,
          (factory, name) -> BridgedReactiveBreaker.factory(factory, bridge.getObject()));
    }
  }
}
