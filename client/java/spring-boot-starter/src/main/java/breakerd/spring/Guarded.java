package breakerd.spring;

import breakerd.OutcomeClassifier;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Treats each call of a bean's method as a call to a service. A method that returns a {@code CompletionStage} or a
 * {@code CompletableFuture} ends when that completes. Calls from within the same bean are not guarded. The method may
 * be declared by an interface, such as an HTTP client or a repository.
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
   * Its own annotations apply, unless it is private, static or final. In an interface, use a default method.
   */
  String fallback() default "";

  /** The application's own rule for the method's results and exceptions: a class with a constructor without parameters. */
  Class<? extends OutcomeClassifier> classify() default OutcomeClassifier.class;
}
