package breakerd.bridge;

import breakerd.BreakerClient;
import breakerd.LocalBreaker;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import org.springframework.beans.factory.annotation.AnnotatedBeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.core.env.Environment;

/**
 * Connects resilience4j and Actuator to the agent.
 *
 * <p>The bridge shares the starter's client if there is one, but does not depend on the starter. With such a dependency, an
 * application that injects all HTTP interceptors would also get the starter's interceptor, and guard its calls twice.
 */
@AutoConfiguration(afterName = "breakerd.spring.BreakerAutoConfiguration")
@Import({Resilience4jConfiguration.class, HealthConfiguration.class})
public class BridgeAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean
  BreakerClient breakerClient(Environment environment) {
    Binder properties = Binder.get(environment);
    String socket = properties.bind("breakerd.socket", String.class).orElse("");
    return BreakerClient.create(new BreakerClient.Options(
        socket.isEmpty() ? null : Path.of(socket),
        properties.bind("breakerd.deadline", Duration.class).orElse(null),
        properties.bind("breakerd.service-name", String.class).orElse(null),
        properties.bind("breakerd.namespace", String.class).orElse(null)), localBreaker(properties), workers(properties))
        .withWait(properties.bind("breakerd.wait", Duration.class).orElse(null));
  }

  /** The server runs once its context is refreshed. A child context, such as Actuator's, may have another server. */
  @Bean
  ApplicationListener<ContextRefreshedEvent> breakerdWorkers(ApplicationContext context) {
    return event -> {
      if (event.getApplicationContext() == context) {
        context.getBeanProvider(BreakerClient.class).forEach(client -> detectPools(client, context));
      }
    };
  }

  private static void detectPools(BreakerClient client, ApplicationContext context) {
    client.detectWorkers(context);
    Binder properties = Binder.get(context.getEnvironment());
    properties.bind("breakerd.pools", Bindable.mapOf(String.class, String.class)).orElse(Map.of()).forEach((name, pool) -> {
      if (pool.matches("-?\\d{1,9}")) {
        client.service(name).withPool(Integer.parseInt(pool));
      } else {
        client.service(name).withPoolOf(context.getBean(pool));
      }
    });
  }

  /** Spring binds the environment variable to this property too, but an invalid variable must not stop the application. */
  private static int workers(Binder properties) {
    boolean isVariable = properties.bind("breakerd.workers", String.class).orElse("").equals(System.getenv("BREAKERD_WORKERS"));
    return isVariable ? 0 : properties.bind("breakerd.workers", Integer.class).orElse(0);
  }

  private static LocalBreaker localBreaker(Binder properties) {
    if (!properties.bind("breakerd.local-breaker.enabled", Boolean.class).orElse(false)) {
      return null;
    }
    return new LocalBreaker(
        properties.bind("breakerd.local-breaker.failures", Integer.class).orElse(LocalBreaker.DEFAULT.failures()),
        properties.bind("breakerd.local-breaker.wait", Duration.class).orElse(LocalBreaker.DEFAULT.waitTime()));
  }

  @Bean
  Services breakerdServices(BreakerClient client, Environment environment, ConfigurableListableBeanFactory beans) {
    Binder properties = Binder.get(environment);
    String application = properties.bind("spring.application.name", String.class).orElse("");
    return new Services(client,
        properties.bind("breakerd.services", Bindable.mapOf(String.class, String[].class)).orElse(Map.of()),
        application.isBlank() ? mainClass(beans) : application);
  }

  /** It reads the definitions, because a search for annotated beans would initialize factory beans early. */
  private static String mainClass(ConfigurableListableBeanFactory beans) {
    return Arrays.stream(beans.getBeanDefinitionNames()).map(beans::getBeanDefinition)
        .filter(AnnotatedBeanDefinition.class::isInstance).map(bean -> ((AnnotatedBeanDefinition) bean).getMetadata())
        .filter(type -> type.isAnnotated(EnableAutoConfiguration.class.getName()))
        .map(type -> type.getClassName()).findFirst().orElse("application");
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(MeterBinder.class)
  static class Meters {
    @Bean
    MeterBinder breakerdMeters(BreakerClient client) {
      return registry -> Gauge.builder("breakerd.agent.available", () -> client.isAgentAvailable() ? 1 : 0)
          .description("Whether the breakerd agent answers").register(registry);
    }
  }
}
