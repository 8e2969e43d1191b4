package breakerd.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import org.springframework.aop.support.AopUtils;
import org.springframework.cache.annotation.AnnotationCacheOperationSource;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.util.CollectionUtils;
import org.springframework.util.ReflectionUtils;

/** A {@link Guarded} method, and its fallbacks from the most specific exception type to the least. */
record GuardedMethod(String service, boolean isAsync, boolean isCached, List<Method> fallbacks) {
  /** Reads the annotation, and throws if the method cannot be guarded as it says. */
  static GuardedMethod of(Class<?> type, Method method, Environment environment) {
    Guarded guarded = AnnotatedElementUtils.findMergedAnnotation(method, Guarded.class);
    Class<?> result = method.getReturnType();
    boolean isAsync = result == CompletionStage.class || result == CompletableFuture.class;
    require((method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL)) == 0, method,
        "a proxy cannot intercept a private, static or final method");
    boolean isReactive = ReactiveAdapterRegistry.getSharedInstance().getAdapter(result) != null;
    require(isAsync || !isReactive && !Future.class.isAssignableFrom(result), method,
        "its result completes later, so it must be a CompletionStage or a CompletableFuture");
    List<Method> fallbacks = Arrays.stream(ReflectionUtils.getUniqueDeclaredMethods(type))
        .filter(other -> other.getName().equals(guarded.fallback()) && !other.equals(method) && fits(other, method))
        .sorted(Comparator.comparing(other -> -depth(other, method)))
        .toList();
    require(guarded.fallback().isEmpty() || !fallbacks.isEmpty(), method, "there is no method " + guarded.fallback()
        + " with the same result and the same parameters, optionally followed by an exception");
    boolean isCached = !CollectionUtils.isEmpty(new AnnotationCacheOperationSource(false).getCacheOperations(method, type));
    return new GuardedMethod(environment.resolveRequiredPlaceholders(guarded.service()), isAsync, isCached, fallbacks);
  }

  boolean hasFallback() {
    return !fallbacks.isEmpty();
  }

  /** Calls the fallback for this exception, or throws the exception if there is none. */
  Object fallBack(Object bean, Object[] arguments, Throwable error) throws Throwable {
    for (Method fallback : fallbacks) {
      Object[] values = Arrays.copyOf(arguments, fallback.getParameterCount());
      if (values.length > arguments.length) {
        values[arguments.length] = error;
      }
      if (values.length == arguments.length || fallback.getParameterTypes()[arguments.length].isInstance(error)) {
        return AopUtils.invokeJoinpointUsingReflection(bean, fallback, values);
      }
    }
    throw error;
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
