package breakerd.spring;

import breakerd.BreakerClient;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.autoproxy.AbstractBeanFactoryAwareAdvisingPostProcessor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/** Adds the outer and the inner advice to each bean with a {@link Guarded} method. It needs no AspectJ. */
final class GuardedPostProcessor extends AbstractBeanFactoryAwareAdvisingPostProcessor {
  private static final long serialVersionUID = 1L;

  private final transient GuardedAdvice advice;
  private final transient ConfigurableListableBeanFactory beans;
  private final transient Advisor inner;

  /** Beans that a circular reference has needed before their initialization. They already have their proxy. */
  private final transient Set<String> early = ConcurrentHashMap.newKeySet();

  GuardedPostProcessor(GuardedAdvice advice, ConfigurableListableBeanFactory beans) {
    this.advice = advice;
    this.beans = beans;
    AnnotationMatchingPointcut guarded = new AnnotationMatchingPointcut(null, Guarded.class, true);
    advisor = new DefaultPointcutAdvisor(guarded, (MethodInterceptor) advice::invokeOuter);
    inner = new DefaultPointcutAdvisor(guarded, (MethodInterceptor) advice::invokeInner);
    setProxyTargetClass(true);
    setBeforeExistingAdvisors(true);
    // Before the processor of @Async, whose advice then comes first: the guard must run on the executor's thread.
    setOrder(LOWEST_PRECEDENCE - 1);
  }

  @Override
  public Object getEarlyBeanReference(Object bean, String beanName) {
    early.add(beanName);
    return guard(bean, beanName);
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String beanName) {
    return beanName != null && early.remove(beanName) ? bean : guard(bean, beanName);
  }

  private Object guard(Object bean, String beanName) {
    if (bean instanceof Advised proxy && proxy.indexOf(advisor) >= 0) {
      return bean;
    }
    Object result = super.postProcessAfterInitialization(bean, beanName);
    if (result instanceof Advised proxy && proxy.indexOf(advisor) >= 0) {
      advice.validate(bean);
      AdviceOrder.place(advisor, inner, proxy);
      // The client must outlive the bean, whose methods may be called during shutdown.
      for (String client : beans.getBeanNamesForType(BreakerClient.class, false, false)) {
        beans.registerDependentBean(client, beanName);
      }
    }
    return result;
  }
}
