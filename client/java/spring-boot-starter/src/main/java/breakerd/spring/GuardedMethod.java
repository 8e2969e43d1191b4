package breakerd.spring;

import breakerd.OutcomeClassifier;
import breakerd.RejectedException;
import java.lang.invoke.MethodHandles;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.BeanUtils;
import org.springframework.cache.annotation.AnnotationCacheOperationSource;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.util.CollectionUtils;

/** A {@link Guarded} method, and its fallbacks from the most specific exception type to the least. The classifier may be null. */
record GuardedMethod(
    String service, OutcomeClassifier classifier, boolean isAsync, boolean isCached, boolean isCyclic, List<Method> fallbacks) {
  /** Reads the annotation, and throws if the method cannot be guarded as it says. */
  static GuardedMethod of(BeanMethods bean, Method called, Environment environment) {
    Guarded guarded = bean.annotation(called);
    Method method = bean.resolve(called);
    Class<?> result = method.getReturnType();
    boolean isAsync = result == CompletionStage.class || result == CompletableFuture.class;
    require(isOverridable(method), method, "a proxy cannot intercept a private, static or final method");
    boolean isReactive = ReactiveAdapterRegistry.getSharedInstance().getAdapter(result) != null;
    require(isAsync || !isReactive && !Future.class.isAssignableFrom(result), method,
        "its result completes later, so it must be a CompletionStage or a CompletableFuture");
    List<Method> fallbacks = bean.named(guarded.fallback())
        .filter(other -> !bean.resolve(other).equals(method) && (fits(other, method) || fitsInterface(bean, other, method)))
        .sorted(Comparator.comparing(other -> -depth(other, method)))
        .toList();
    require(guarded.fallback().isEmpty() || !fallbacks.isEmpty(), method, "there is no method " + guarded.fallback()
        + " with the same result and the same parameters, optionally followed by an exception");
    boolean isCyclic = isCyclic(bean, method);
    require(!isCyclic || !Modifier.isAbstract(method.getModifiers()), method, "its fallbacks lead back to it");
    AnnotationCacheOperationSource caches = new AnnotationCacheOperationSource(false);
    boolean isCached = !CollectionUtils.isEmpty(caches.getCacheOperations(method, bean.type()));
    OutcomeClassifier classifier =
        guarded.classify() == OutcomeClassifier.class ? null : BeanUtils.instantiateClass(guarded.classify());
    String service = environment.resolveRequiredPlaceholders(guarded.service());
    return new GuardedMethod(service, classifier, isAsync, isCached, isCyclic, fallbacks);
  }

  /** Returns the object that the proxy wraps, or the proxy if it implements its interface by itself. */
  static Object target(ProxyMethodInvocation invocation) {
    return Objects.requireNonNullElse(invocation.getThis(), invocation.getProxy());
  }

  boolean hasFallback() {
    return !fallbacks.isEmpty();
  }

  /** Calls the fallback for the rejection behind this exception, or else for the exception. Without one, it throws that. */
  Object fallBack(ProxyMethodInvocation invocation, Throwable error) throws Throwable {
    Object[] arguments = invocation.getArguments();
    for (Throwable cause : List.of(RejectedException.unwrap(error), error)) {
      for (Method fallback : fallbacks) {
        Object[] values = Arrays.copyOf(arguments, fallback.getParameterCount());
        if (values.length > arguments.length) {
          values[arguments.length] = cause;
        }
        if (values.length == arguments.length || fallback.getParameterTypes()[arguments.length].isInstance(cause)) {
          return invoke(invocation, fallback, values);
        }
      }
    }
    throw error;
  }

  /** Calls a fallback through the proxy, so that its annotations apply, unless that is impossible or harmful. */
  private Object invoke(ProxyMethodInvocation invocation, Method fallback, Object[] values) throws Throwable {
    Object bean = target(invocation);
    while (fallback.getDeclaringClass().isInstance(AopProxyUtils.getSingletonTarget(bean))
        || !fallback.getDeclaringClass().isInstance(bean) && bean instanceof Advised) {
      bean = AopProxyUtils.getSingletonTarget(bean);
    }
    if (onlyInheritsTransaction(fallback, bean.getClass())) {
      return invokeWithoutAdvice(bean, fallback, values);
    }
    Object proxy = invocation.getProxy();
    Method exposed = ClassUtils.getInterfaceMethodIfPossible(fallback, AopProxyUtils.ultimateTargetClass(proxy));
    boolean isEndless = isCyclic && values.length == invocation.getArguments().length;
    return !isEndless && intercepts(proxy.getClass(), exposed)
        ? AopUtils.invokeJoinpointUsingReflection(proxy, exposed, values)
        : AopUtils.invokeJoinpointUsingReflection(bean, fallback, values);
  }

  /** The transaction of its class would make a fallback wait for the database that has just failed. */
  private static boolean onlyInheritsTransaction(Method fallback, Class<?> type) {
    MergedAnnotations ofType = MergedAnnotations.from(type, SearchStrategy.TYPE_HIERARCHY);
    boolean isTransactional = ofType.isPresent("org.springframework.transaction.annotation.Transactional")
        || ofType.isPresent("jakarta.transaction.Transactional");
    return isTransactional && MergedAnnotations.from(fallback, SearchStrategy.TYPE_HIERARCHY).stream().findAny().isEmpty();
  }

  private static Object invokeWithoutAdvice(Object bean, Method method, Object[] values) throws Throwable {
    if (method.isDefault() && Proxy.isProxyClass(bean.getClass())) {
      // A repository is itself the proxy that begins transactions.
      Class<?> owner = method.getDeclaringClass();
      return MethodHandles.privateLookupIn(owner, MethodHandles.lookup()).unreflectSpecial(method, owner)
          .bindTo(bean).invokeWithArguments(values);
    }
    return AopUtils.invokeJoinpointUsingReflection(bean, method, values);
  }

  /** A method that is not intercepted would run on the proxy, whose fields are empty. */
  private static boolean intercepts(Class<?> proxy, Method method) {
    Class<?> owner = method.getDeclaringClass();
    boolean isVisible =
        (method.getModifiers() & (Modifier.PUBLIC | Modifier.PROTECTED)) != 0 || owner.getPackage() == proxy.getPackage();
    return owner.isAssignableFrom(proxy) && isOverridable(method) && isVisible;
  }

  private static boolean isOverridable(Method method) {
    return (method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL)) == 0;
  }

  /** Returns whether a chain of guarded fallbacks leads back to the method. All of them then have the same parameters. */
  private static boolean isCyclic(BeanMethods bean, Method method) {
    Set<Method> seen = new HashSet<>();
    Method next = method;
    while (next != null && seen.add(next)) {
      Guarded guarded = bean.annotation(next);
      next = guarded == null ? null : bean.named(guarded.fallback()).map(bean::resolve)
          .filter(other -> Arrays.equals(other.getParameterTypes(), method.getParameterTypes())).findFirst().orElse(null);
    }
    return method.equals(next) && seen.size() > 1;
  }

  /** The fallback in a generic interface has the erased types of the declaration beside it. */
  private static boolean fitsInterface(BeanMethods bean, Method fallback, Method method) {
    return fallback.isDefault() && bean.named(method.getName()).anyMatch(other ->
        other.getDeclaringClass() == fallback.getDeclaringClass() && bean.resolve(other).equals(method) && fits(fallback, other));
  }

  private static boolean fits(Method fallback, Method method) {
    Class<?>[] types = fallback.getParameterTypes();
    int count = method.getParameterCount();
    return (types.length == count || types.length == count + 1 && Throwable.class.isAssignableFrom(types[count]))
        && Arrays.equals(Arrays.copyOf(types, count), method.getParameterTypes())
        && ClassUtils.isAssignable(method.getReturnType(), fallback.getReturnType());
  }

  /** Returns the number of superclasses of a fallback's exception. */
  private static int depth(Method fallback, Method method) {
    int depth = 0;
    if (fallback.getParameterCount() > method.getParameterCount()) {
      for (Class<?> type = fallback.getParameterTypes()[method.getParameterCount()]; type != null; depth++) {
        type = type.getSuperclass();
      }
    }
    return depth;
  }

  private static void require(boolean condition, Method method, String problem) {
    if (!condition) {
      throw new IllegalStateException("cannot guard " + method + ": " + problem);
    }
  }
}
