package breakerd.spring;

import breakerd.Action;
import breakerd.BreakerClient;
import breakerd.Service;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.MethodClassKey;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.env.Environment;
import org.springframework.util.ReflectionUtils;

/** Guards the calls of {@link Guarded} methods. */
final class GuardedAdvice implements MethodInterceptor {
  private final ObjectProvider<BreakerClient> client;
  private final Environment environment;
  private final Map<MethodClassKey, Guard> guards = new ConcurrentHashMap<>();

  private record Guard(Service service, GuardedMethod method) {}

  GuardedAdvice(ObjectProvider<BreakerClient> client, Environment environment) {
    this.client = client;
    this.environment = environment;
  }

  /** Finds mistakes at startup, not in the first outage. */
  void validate(Class<?> type) {
    if (AnnotationUtils.isCandidateClass(type, Guarded.class)) {
      ReflectionUtils.doWithMethods(type, method -> GuardedMethod.of(type, method, environment),
          method -> !method.isBridge() && AnnotatedElementUtils.hasAnnotation(method, Guarded.class));
    }
  }

  @Override
  public Object invoke(MethodInvocation invocation) throws Throwable {
    Class<?> type = AopUtils.getTargetClass(invocation.getThis());
    Guard guard = guards.computeIfAbsent(new MethodClassKey(invocation.getMethod(), type), key -> {
      GuardedMethod found = GuardedMethod.of(type, AopUtils.getMostSpecificMethod(invocation.getMethod(), type), environment);
      return new Guard(client.getObject().service(found.service()), found);
    });
    Service service = guard.service();
    GuardedMethod method = guard.method();
    Function<Throwable, Object> fallback =
        error -> unchecked(() -> method.fallBack(invocation.getThis(), invocation.getArguments(), error));
    if (!method.isAsync()) {
      return method.hasFallback() ? service.execute(invocation::proceed, fallback) : service.execute(invocation::proceed);
    }
    Supplier<CompletionStage<Object>> call = () -> stage(unchecked(invocation::proceed));
    return method.hasFallback() ? service.callAsync(call, fallback.andThen(GuardedAdvice::stage)) : service.callAsync(call);
  }

  @SuppressWarnings("unchecked")
  private static CompletionStage<Object> stage(Object result) {
    return (CompletionStage<Object>) result;
  }

  /** Lets a checked exception pass through a function unchanged. The guarded method declares it. */
  @SuppressWarnings("unchecked")
  private static Object unchecked(Action<Object, ?> action) {
    return ((Action<Object, RuntimeException>) action).run();
  }
}
