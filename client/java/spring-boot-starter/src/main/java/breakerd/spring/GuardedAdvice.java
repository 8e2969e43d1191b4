package breakerd.spring;

import breakerd.Action;
import breakerd.BreakerClient;
import breakerd.Service;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.env.Environment;

/**
 * Guards the calls of {@link Guarded} methods. The outer advice surrounds a transaction, so that a fallback cannot commit
 * half of a failed call. A cached method is guarded by the inner advice, because a cache hit is not a call to the service.
 */
final class GuardedAdvice {
  private final ObjectProvider<BreakerClient> client;
  private final Environment environment;
  private final Map<Key, Guard> guards = new ConcurrentHashMap<>();

  /** Beans may share the class of their proxy, and repositories share that of their target. */
  private record Key(Method method, Class<?> type, Class<?> targetType) {}

  private record Guard(Service service, GuardedMethod method) {
    Object call(MethodInvocation invocation) throws Throwable {
      return method.isAsync() ? callAsync(invocation) : service.execute(invocation::proceed);
    }

    /** A method that throws or returns null, instead of returning a future, does so with the guard too. */
    private Object callAsync(MethodInvocation invocation) throws Throwable {
      AtomicReference<Throwable> thrown = new AtomicReference<>();
      AtomicBoolean isNull = new AtomicBoolean();
      CompletableFuture<Object> result = service.callAsyncOnThisThread(() -> {
        try {
          Object started = invocation.proceed();
          isNull.set(started == null);
          return stage(started);
        } catch (Throwable error) {
          thrown.set(error);
          return CompletableFuture.failedFuture(error);
        }
      });
      if (thrown.get() != null) {
        throw thrown.get();
      }
      return isNull.get() ? null : result;
    }
  }

  GuardedAdvice(ObjectProvider<BreakerClient> client, Environment environment) {
    this.client = client;
    this.environment = environment;
  }

  /** Finds mistakes at startup, not in the first outage. */
  void validate(Object bean) {
    BeanMethods methods = BeanMethods.of(bean);
    methods.all().stream().filter(method -> methods.annotation(method) != null)
        .forEach(method -> GuardedMethod.of(methods, method, environment));
  }

  Object invokeOuter(MethodInvocation invocation) throws Throwable {
    Guard guard = find(invocation);
    GuardedMethod method = guard.method();
    Action<Object, Throwable> call = method.isCached() ? invocation::proceed : () -> guard.call(invocation);
    if (!method.hasFallback()) {
      return call.run();
    }
    Function<Throwable, Object> fallback =
        error -> unchecked(() -> method.fallBack((ProxyMethodInvocation) invocation, error));
    if (!method.isAsync()) {
      return guard.service().recover(call, fallback);
    }
    return guard.service().recover(() -> {
      CompletionStage<Object> started = stage(call.run());
      return started == null ? null
          : guard.service().recoverAsync(started.toCompletableFuture(), fallback.andThen(GuardedAdvice::stage));
    }, fallback);
  }

  Object invokeInner(MethodInvocation invocation) throws Throwable {
    Guard guard = find(invocation);
    return guard.method().isCached() ? guard.call(invocation) : invocation.proceed();
  }

  private Guard find(MethodInvocation invocation) {
    Object bean = GuardedMethod.target((ProxyMethodInvocation) invocation);
    Key key = new Key(invocation.getMethod(), bean.getClass(), AopProxyUtils.ultimateTargetClass(bean));
    return guards.computeIfAbsent(key, absent -> {
      GuardedMethod found = GuardedMethod.of(BeanMethods.of(bean), invocation.getMethod(), environment);
      Service service = client.getObject().service(found.service());
      return new Guard(found.classifier() == null ? service : service.classify(found.classifier()), found);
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
