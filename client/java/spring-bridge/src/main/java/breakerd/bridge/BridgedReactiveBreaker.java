package breakerd.bridge;

import java.lang.reflect.Modifier;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiFunction;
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
    return Mono.defer(subscriptions(ticket -> breaker.run(call, fallback), Subscriptions::afterAnswer));
  }

  @Override
  public <T> Flux<T> run(Flux<T> call, Function<Throwable, Flux<T>> fallback) {
    return Flux.defer(subscriptions(
        ticket -> breaker.run(Flux.defer(() -> Subscriptions.asStream(ticket.get(), call)), fallback),
        Subscriptions::afterAnswer));
  }

  /** The first publisher is assembled at once, because that registers the breaker and its meters. */
  private static <P> Supplier<P> subscriptions(Function<Supplier<Ticket>, P> run, BiFunction<Ticket, P, P> afterAnswer) {
    AtomicReference<Supplier<P>> first = new AtomicReference<>(assemble(run, afterAnswer));
    return () -> Objects.requireNonNullElseGet(first.getAndSet(null), () -> assemble(run, afterAnswer)).get();
  }

  /** Assembles the publisher of one subscription. The result requests its ticket. */
  private static <P> Supplier<P> assemble(Function<Supplier<Ticket>, P> run, BiFunction<Ticket, P, P> afterAnswer) {
    AtomicReference<BridgedBreaker> found = new AtomicReference<>();
    AtomicReference<Ticket> ticket = new AtomicReference<>(Ticket.NONE);
    P guarded = BridgedRegistry.substituting(bridged -> {
      found.set(bridged);
      return SingleCall.view(bridged, ticket::get);
    }, () -> run.apply(ticket::get));
    return () -> {
      ticket.set(found.get() == null ? Ticket.NONE : found.get().request());
      return afterAnswer.apply(ticket.get(), guarded);
    };
  }
}
