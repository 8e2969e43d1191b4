package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.reactor.circuitbreaker.operator.CircuitBreakerOperator;
import io.github.resilience4j.spring6.circuitbreaker.configure.ReactorCircuitBreakerAspectExt;
import org.aspectj.lang.ProceedingJoinPoint;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Applies resilience4j's operator to an annotated method's {@code Mono} or {@code Flux}, with a ticket for each subscription. */
final class ReactorAspect extends ReactorCircuitBreakerAspectExt {
  @Override
  public Object handle(ProceedingJoinPoint call, CircuitBreaker breaker, String methodName) throws Throwable {
    if (!(breaker instanceof BridgedBreaker bridged)) {
      return super.handle(call, breaker, methodName);
    }
    Object result = call.proceed();
    return result instanceof Flux<?> flux ? guard(bridged, flux) : guard(bridged, (Mono<?>) result);
  }

  private static <T> Mono<T> guard(BridgedBreaker breaker, Mono<T> call) {
    return call.transformDeferred(source -> {
      Ticket ticket = breaker.request();
      return Subscriptions.afterAnswer(ticket,
          source.transform(CircuitBreakerOperator.of(SingleCall.view(breaker, () -> ticket))));
    });
  }

  private static <T> Flux<T> guard(BridgedBreaker breaker, Flux<T> call) {
    return call.transformDeferred(source -> {
      Ticket ticket = breaker.request();
      return Subscriptions.afterAnswer(ticket,
          Subscriptions.asStream(ticket, source).transform(CircuitBreakerOperator.of(SingleCall.view(breaker, () -> ticket))));
    });
  }
}
