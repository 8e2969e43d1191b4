package breakerd.bridge;

import breakerd.BreakerClient;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** A health indicator that is always up: restarting an application repairs neither its dependencies nor the agent. */
@Configuration(proxyBeanMethods = false)
@Conditional(HealthConfiguration.IsEnabled.class)
class HealthConfiguration {
  private static Map<String, Object> details(BreakerClient client) {
    Map<String, String> states = new TreeMap<>();
    client.states().forEach((service, state) -> states.put(service, state.name().toLowerCase(Locale.ROOT)));
    return new TreeMap<>(Map.of("agent", client.isAgentAvailable() ? "available" : "unavailable", "services", states));
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
  static class Boot3 {
    @Bean
    @ConditionalOnMissingBean(name = "breakerdHealthIndicator")
    org.springframework.boot.actuate.health.HealthIndicator breakerdHealthIndicator(BreakerClient client) {
      return () -> org.springframework.boot.actuate.health.Health.up().withDetails(details(client)).build();
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(org.springframework.boot.health.contributor.HealthIndicator.class)
  static class Boot4 {
    @Bean
    @ConditionalOnMissingBean(name = "breakerdHealthIndicator")
    org.springframework.boot.health.contributor.HealthIndicator breakerdHealthIndicator(BreakerClient client) {
      return () -> org.springframework.boot.health.contributor.Health.up().withDetails(details(client)).build();
    }
  }

  static class IsEnabled implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      Environment properties = context.getEnvironment();
      return properties.getProperty("management.health.breakerd.enabled", Boolean.class,
          properties.getProperty("management.health.defaults.enabled", Boolean.class, true));
    }
  }
}
