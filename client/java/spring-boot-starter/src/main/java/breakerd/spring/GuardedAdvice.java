package breakerd.spring;

import breakerd.Action;
import breakerd.BreakerClient;
import breakerd.Service;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.MethodClassKey;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.env.Environment;
import org.springframework.util.ReflectionUtils;

/**
 * Guards the calls of {@link Guarded} methods. The outer advice surrounds a transaction, so that a fallback cannot commit
 * half of a failed call. A cached method is guarded by the inner advice, because a cache hit is not a call to the service.
 */
final class GuardedAdvice {
  private final ObjectProvider<BreakerClient> client;
  private final Environment environment;
  private final Map<MethodClassKey, Guard> guards = new ConcurrentHashMap<>();

  private record Guard(Service service, GuardedMethod method) {
    Object call(MethodInvocation invocation) throws Throwable {
      return method.isAsync()
          ? service.callAsync(() -> stage(unchecked(invocation::proceed)))
          : service.execute(invocation::proceed);
    }
  }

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

  Object invokeOuter(MethodInvocation invocation) throws Throwable {
    Guard guard = find(invocation);
    GuardedMethod method = guard.method();
    Action<Object, Throwable> call = method.isCached() ? invocation::proceed : () -> guard.call(invocation);
    if (!method.hasFallback()) {
      return call.run();
    }
    Function<Throwable, Object> fallback =
        error -> unchecked(() -> method.fallBack(invocation.getThis(), invocation.getArguments(), error));
    if (!method.isAsync()) {
      return guard.service().recover(call, fallback);
    }
    CompletionStage<Object> started = stage(call.run());
    CompletableFuture<Object> result = started == null ? CompletableFuture.completedFuture(null) : started.toCompletableFuture();
    return guard.service().recoverAsync(result, fallback.andThen(GuardedAdvice::stage));
  }

  Object invokeInner(MethodInvocation invocation) throws Throwable {
    Guard guard = find(invocation);
    return guard.method().isCached() ? guard.call(invocation) : invocation.proceed();
  }

  private Guard find(MethodInvocation invocation) {
    Class<?> type = AopUtils.getTargetClass(invocation.getThis());
    return guards.computeIfAbsent(new MethodClassKey(invocation.getMethod(), type), key -> {
      GuardedMethod found = GuardedMethod.of(type, AopUtils.getMostSpecificMethod(invocation.getMethod(), type), environment);
      return new Guard(client.getObject().service(found.service()), found);
    });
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
