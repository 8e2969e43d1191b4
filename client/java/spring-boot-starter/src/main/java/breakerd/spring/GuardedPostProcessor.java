package breakerd.spring;

import breakerd.BreakerClient;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.autoproxy.AbstractBeanFactoryAwareAdvisingPostProcessor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/** Adds the outer or the inner advice to each bean with a {@link Guarded} method. It needs no AspectJ. */
final class GuardedPostProcessor extends AbstractBeanFactoryAwareAdvisingPostProcessor {
  private static final long serialVersionUID = 1L;

  private final transient GuardedAdvice advice;
  private final transient ConfigurableListableBeanFactory beans;

  GuardedPostProcessor(GuardedAdvice advice, ConfigurableListableBeanFactory beans, boolean isOuter) {
    this.advice = advice;
    this.beans = beans;
    MethodInterceptor interceptor = isOuter ? advice::invokeOuter : advice::invokeInner;
    advisor = new DefaultPointcutAdvisor(new AnnotationMatchingPointcut(null, Guarded.class, true), interceptor);
    setProxyTargetClass(true);
    setBeforeExistingAdvisors(isOuter);
    // Before the processor of @Async, whose advice then comes first: the guard must run on the executor's thread.
    setOrder(LOWEST_PRECEDENCE - 1);
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String beanName) {
    Class<?> type = AopProxyUtils.ultimateTargetClass(bean);
    if (beforeExistingAdvisors) {
      advice.validate(type);
      if (isEligible(type)) {
        // The client must outlive the bean, whose methods may be called during shutdown.
        for (String client : beans.getBeanNamesForType(BreakerClient.class, false, false)) {
          beans.registerDependentBean(client, beanName);
        }
      }
    }
    Object result = super.postProcessAfterInitialization(bean, beanName);
    if (beforeExistingAdvisors && result instanceof Advised proxy && proxy.indexOf(advisor) >= 0) {
      AdviceOrder.place(advisor, proxy);
    }
    return result;
  }
}
