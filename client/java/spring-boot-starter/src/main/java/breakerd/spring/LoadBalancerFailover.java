package breakerd.spring;

import breakerd.RejectedException;
import java.util.HashSet;
import java.util.Set;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClientsProperties;
import org.springframework.cloud.client.loadbalancer.LoadBalancerProperties;

/**
 * Lets Spring Cloud's load balancer retry a rejected request on another instance. Without that, a breaker would turn the
 * failures that the load balancer hides into errors.
 */
final class LoadBalancerFailover implements BeanPostProcessor {
  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof LoadBalancerClientsProperties properties) {
      retryRejections(properties);
      properties.getClients().values().forEach(LoadBalancerFailover::retryRejections);
    }
    return bean;
  }

  private static void retryRejections(LoadBalancerProperties properties) {
    Set<Class<? extends Throwable>> retryable = new HashSet<>(properties.getRetry().getRetryableExceptions());
    retryable.add(RejectedException.class);
    properties.getRetry().setRetryableExceptions(retryable);
  }
}
