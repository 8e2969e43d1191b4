package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.LocalBreaker;
import jakarta.servlet.DispatcherType;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.cloud.loadbalancer.annotation.LoadBalancerClients;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.event.ContextRefreshedEvent;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;

/** Provides a client from the properties under {@code breakerd}, and enables {@link Guarded}. */
@AutoConfiguration
public class BreakerAutoConfiguration {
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
  ApplicationListener<ContextRefreshedEvent> breakerWorkers(ApplicationContext context) {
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
  static GuardedPostProcessor breakerPostProcessor(
      ObjectProvider<BreakerClient> client, Environment environment, ConfigurableListableBeanFactory beans) {
    return new GuardedPostProcessor(new GuardedAdvice(client, environment), beans);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.http.client.ClientHttpRequestInterceptor")
  static class Http {
    @Bean
    @ConditionalOnMissingBean
    BreakerInterceptor breakerInterceptor(BreakerClient client, Environment environment) {
      BreakerInterceptor breaker = new BreakerInterceptor(client);
      boolean isWrapped = Binder.get(environment).bind("breakerd.reject-as-connect-exception", Boolean.class).orElse(false);
      return isWrapped ? breaker.rejectAsConnectException() : breaker;
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "jakarta.servlet.Filter")
  @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
  @ConditionalOnProperty(name = "breakerd.request-scope.enabled", matchIfMissing = true)
  static class Servlets {
    /** It comes first, because other filters may make calls, as for a session or a login. */
    @Bean
    FilterRegistrationBean<RequestScopeFilter> breakerRequestScopeFilter() {
      FilterRegistrationBean<RequestScopeFilter> registration = new FilterRegistrationBean<>(new RequestScopeFilter());
      registration.setName("breakerRequestScopeFilter");
      registration.setDispatcherTypes(DispatcherType.REQUEST, DispatcherType.ASYNC, DispatcherType.ERROR);
      registration.setOrder(Ordered.HIGHEST_PRECEDENCE);
      return registration;
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.cloud.client.loadbalancer.LoadBalancerClientsProperties")
  static class LoadBalancer {
    @Bean
    static LoadBalancerFailover breakerLoadBalancerFailover() {
      return new LoadBalancerFailover();
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.cloud.loadbalancer.annotation.LoadBalancerClients")
  @ConditionalOnProperty("breakerd.load-balancer.enabled")
  @LoadBalancerClients(defaultConfiguration = RoundRobinReplacement.class)
  static class Weights {}
}
