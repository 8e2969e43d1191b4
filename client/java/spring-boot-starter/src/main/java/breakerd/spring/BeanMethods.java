package breakerd.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * The methods of a bean, as its author has declared them. An HTTP client or a repository has no class of its own, so they
 * include those of its interfaces.
 *
 * @param type the class behind all proxies, which may itself be generated
 */
record BeanMethods(Class<?> type, List<Method> all) {
  static BeanMethods of(Object bean) {
    Class<?> type = ClassUtils.getUserClass(AopProxyUtils.ultimateTargetClass(bean));
    Stream<Class<?>> own = Proxy.isProxyClass(type) ? Stream.empty() : Stream.of(type);
    return new BeanMethods(type, Stream.concat(own, ClassUtils.getAllInterfacesAsSet(bean).stream())
        .flatMap(declaring -> Arrays.stream(ReflectionUtils.getAllDeclaredMethods(declaring)))
        .filter(method -> !method.isBridge()).distinct().toList());
  }

  /** Returns the declaration that a call of this method runs. */
  Method resolve(Method method) {
    boolean isImplemented = !Proxy.isProxyClass(type) && !type.isSynthetic() && method.getDeclaringClass().isAssignableFrom(type);
    return isImplemented ? AopUtils.getMostSpecificMethod(method, type) : BridgeMethodResolver.findBridgedMethod(method);
  }

  /** Returns the method's own or inherited annotation, or null. */
  Guarded annotation(Method method) {
    Guarded guarded = AnnotatedElementUtils.findMergedAnnotation(resolve(method), Guarded.class);
    return guarded != null ? guarded : AnnotatedElementUtils.findMergedAnnotation(method, Guarded.class);
  }

  Stream<Method> named(String name) {
    return all.stream().filter(method -> method.getName().equals(name));
  }
}
