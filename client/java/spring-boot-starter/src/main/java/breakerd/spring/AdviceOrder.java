package breakerd.spring;

import java.util.Arrays;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.core.Ordered;

/** Places the guard and its fallback among the other advice of a bean. */
final class AdviceOrder {
  /** The order of resilience4j's {@code CircuitBreaker} aspect, which runs inside its {@code Retry}. */
  private static final int ORDER = Ordered.LOWEST_PRECEDENCE - 4;

  private AdviceOrder() {}

  /** Places both parts of the guard. If the proxy wraps another one that checks access, their place is in the other one. */
  static void place(Advisor guard, Advisor innermost, Advised proxy) {
    Advised owner = proxy;
    for (Object bean = proxy; bean instanceof Advised inner; bean = AopProxyUtils.getSingletonTarget(bean)) {
      if (Arrays.stream(inner.getAdvisors()).anyMatch(AdviceOrder::checksAccess)) {
        owner = inner;
      }
    }
    proxy.removeAdvisor(guard);
    owner.addAdvisor(position(owner.getAdvisors()), guard);
    // Without a target, the last advisor makes the call.
    owner.addAdvisor(owner.getAdvisorCount() - (owner.getTargetClass() == null ? 1 : 0), innermost);
  }

  /** The guard follows all access checks, whatever their order, because a fallback must not answer a denied call. */
  private static int position(Advisor[] advisors) {
    int position = advisors.length;
    while (position > 0 && !checksAccess(advisors[position - 1]) && !precedesGuard(advisors[position - 1])) {
      position--;
    }
    return position;
  }

  private static boolean checksAccess(Advisor advisor) {
    return isFrom(advisor, "org.springframework.security.");
  }

  /** A transaction or a cache would take the fallback's result for that of the call. */
  private static boolean precedesGuard(Advisor advisor) {
    return advisor instanceof Ordered ordered && ordered.getOrder() <= ORDER
        && !isFrom(advisor, "org.springframework.transaction.") && !isFrom(advisor, "org.springframework.cache.");
  }

  private static boolean isFrom(Advisor advisor, String prefix) {
    return Stream.of(advisor, advisor.getAdvice()).anyMatch(part -> part.getClass().getName().startsWith(prefix));
  }
}
