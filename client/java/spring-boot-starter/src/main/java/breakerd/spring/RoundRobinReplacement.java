package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.Service;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cloud.loadbalancer.core.RoundRobinLoadBalancer;
import org.springframework.cloud.loadbalancer.core.ServiceInstanceListSupplier;
import org.springframework.cloud.loadbalancer.support.LoadBalancerClientFactory;
import org.springframework.context.ApplicationContext;

/** Replaces Spring Cloud's default balancer in the context of one service. The application's own balancer stays. */
final class RoundRobinReplacement implements BeanPostProcessor {
  private final ApplicationContext context;

  RoundRobinReplacement(ApplicationContext context) {
    this.context = context;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean.getClass() != RoundRobinLoadBalancer.class || !name.equals("reactorServiceInstanceLoadBalancer")) {
      return bean;
    }
    Service service = context.getBean(BreakerClient.class).service(LoadBalancerClientFactory.getName(context.getEnvironment()));
    return new RouteLoadBalancer(service, context.getBeanProvider(ServiceInstanceListSupplier.class));
  }
}
