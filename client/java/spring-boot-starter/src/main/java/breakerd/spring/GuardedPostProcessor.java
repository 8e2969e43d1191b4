package breakerd.spring;

import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.autoproxy.AbstractBeanFactoryAwareAdvisingPostProcessor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;

/** Puts a proxy around each bean with a {@link Guarded} method. It needs no AspectJ. */
final class GuardedPostProcessor extends AbstractBeanFactoryAwareAdvisingPostProcessor {
  private static final long serialVersionUID = 1L;

  private final transient GuardedAdvice advice;

  GuardedPostProcessor(GuardedAdvice advice) {
    this.advice = advice;
    advisor = new DefaultPointcutAdvisor(new AnnotationMatchingPointcut(null, Guarded.class, true), advice);
    setProxyTargetClass(true);
    // Outside of a transaction, so that a fallback cannot commit half of a failed call.
    setBeforeExistingAdvisors(true);
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String beanName) {
    advice.validate(AopProxyUtils.ultimateTargetClass(bean));
    return super.postProcessAfterInitialization(bean, beanName);
  }
}
