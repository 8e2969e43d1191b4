package breakerd.spring;

import breakerd.OutcomeClassifier;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Treats each call of a bean's method as a call to a service. If the method returns a {@code CompletionStage} or a
 * {@code CompletableFuture}, the call ends when that future completes. Calls from within the same bean are not guarded. The
 * method may be declared by an interface, such as an HTTP client, a Feign client, a repository or a MyBatis mapper.
 *
 * <p>The application fails to start if the named fallback method does not exist. It also fails to start if the annotated method
 * is private, static or final, or returns a {@code Mono}, a {@code Flux} or a plain {@code Future}. A lazy bean is checked when
 * it is created.
 *
 * <p>With {@code breakerd.wait}, a call waits on its own thread even if the method returns a future, because transactions,
 * security and other advice depend on that thread. On an event loop, it does not wait.
 *
 * <p>Among other advice, the guard and its fallback run:
 *
 * <ul>
 *   <li>Inside Spring Security. A denied call throws and does not count, also while the breaker is open. {@code PostAuthorize}
 *       and {@code PostFilter} check the fallback's result. A rejected call skips the checks in the method's body, in the beans
 *       that it calls, and those woven in by AspectJ.
 *   <li>Inside {@code Async}, resilience4j's {@code Retry} and aspects with an order up to {@code LOWEST_PRECEDENCE - 4}, so
 *       each attempt of a retry is a call.
 *   <li>Around {@code Transactional} and {@code Cacheable}, unless they are ordered before one of the above. Cache hits bypass
 *       the breaker, and the fallback's result is not cached.
 *   <li>Around any other aspect.
 * </ul>
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface Guarded {
  /** The name of the service. It may contain {@code ${...}} placeholders. */
  String service();

  /**
   * The method of the same bean that provides the result if the call is rejected or fails. It has the same parameters,
   * optionally followed by an exception. Of several such methods, the one with the closest exception type is called.
   * In an interface, use a default method.
   *
   * <p>The fallback is called through the bean's proxy, so its own annotations apply. It is called directly instead if it is
   * private, static or final, or if its own fallbacks lead back to the guarded method. In a {@code Transactional} class or
   * interface, a fallback without annotations is also called directly, so that it can answer while the database is down.
   */
  String fallback() default "";

  /**
   * The application's own rule for classifying the method's results and exceptions. The class needs a constructor without
   * parameters.
   */
  Class<? extends OutcomeClassifier> classify() default OutcomeClassifier.class;
}
