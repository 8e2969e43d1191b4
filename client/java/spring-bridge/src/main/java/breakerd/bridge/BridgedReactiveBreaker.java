package breakerd.bridge;

import breakerd.Outcome;
import java.lang.reflect.Modifier;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.cloud.circuitbreaker.resilience4j.ReactiveResilience4JCircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreaker;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Gives each subscription to Spring Cloud's reactive resilience4j breaker a ticket. Its time limiter and bulkhead remain. */
record BridgedReactiveBreaker(ReactiveCircuitBreaker breaker) implements ReactiveCircuitBreaker {
  /** Returns a proxy of the same class, which Spring Cloud Gateway requires. */
  static Object factory(ReactiveResilience4JCircuitBreakerFactory factory, Bridge bridge) {
    factory.configureCircuitBreakerRegistry(BridgedRegistry.of(factory.getCircuitBreakerRegistry(), bridge));
    if (Modifier.isFinal(factory.getClass().getModifiers())) {
      return factory;
    }
    ProxyFactory proxy = new ProxyFactory(factory);
    proxy.setProxyTargetClass(true);
    proxy.addAdvice((MethodInterceptor) call -> {
      Object result = call.proceed();
      return result instanceof ReactiveCircuitBreaker created ? new BridgedReactiveBreaker(created) : result;
    });
    return proxy.getProxy(factory.getClass().getClassLoader());
  }

  @Override
  public <T> Mono<T> run(Mono<T> call, Function<Throwable, Mono<T>> fallback) {
    return Mono.defer(() -> {
      AtomicReference<Ticket> ticket = new AtomicReference<>(Ticket.NONE);
      Mono<T> guarded = assemble(ticket, () -> breaker.run(call, fallback));
      return Subscriptions.afterAnswer(ticket.get(), guarded);
    });
  }

  @Override
  public <T> Flux<T> run(Flux<T> call, Function<Throwable, Flux<T>> fallback) {
    return Flux.defer(() -> {
      AtomicReference<Ticket> ticket = new AtomicReference<>(Ticket.NONE);
      Flux<T> stream = Flux.defer(() -> Subscriptions.asStream(ticket.get(), call));
      Flux<T> guarded = assemble(ticket, () -> breaker.run(stream, fallback));
      return Subscriptions.afterAnswer(ticket.get(), guarded);
    });
  }

  private static <P> P assemble(AtomicReference<Ticket> ticket, Supplier<P> run) {
    try {
      return BridgedRegistry.substituting(bridged -> {
        ticket.set(bridged.request());
        return SingleCall.view(bridged, ticket.get());
      }, run);
    } catch (RuntimeException | Error error) {
      ticket.get().report(Outcome.CANCELLED);
      throw error;
    }
  }
}
