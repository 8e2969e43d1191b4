package breakerd.bridge;

import static breakerd.testing.Conditions.DEADLINE;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.reactor.circuitbreaker.operator.CircuitBreakerOperator;
import org.springframework.cloud.circuitbreaker.resilience4j.ReactiveResilience4JCircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreaker;
import org.springframework.context.ConfigurableApplicationContext;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

/** The ways in which an application guards a call. The asynchronous ones start on an event loop. */
enum Style {
  METHOD, FACTORY, DECORATOR, FUTURE, MONO, FLUX, OPERATOR, FACTORY_MONO, FACTORY_FLUX;

  static final Scheduler LOOP = Schedulers.newSingle("loop", true);

  Mono<String> guard(ConfigurableApplicationContext shop, String name, Mono<String> call) {
    Shop.Methods methods = shop.getBean(Shop.Methods.class);
    CircuitBreaker breaker = shop.getBean(CircuitBreakerRegistry.class).circuitBreaker(name);
    CircuitBreakerFactory<?, ?> factory = shop.getBean(CircuitBreakerFactory.class);
    ReactiveCircuitBreaker reactive = shop.getBean(ReactiveResilience4JCircuitBreakerFactory.class).create(name);
    return switch (this) {
      case METHOD -> Mono.fromSupplier(() -> methods.blocking(name, call::block));
      case FACTORY -> Mono.fromSupplier(() -> factory.create(name).run(call::block, error -> error.getClass().getSimpleName()));
      case DECORATOR -> Mono.fromSupplier(CircuitBreaker.decorateSupplier(breaker, call::block));
      case FUTURE -> Mono.fromFuture(() -> methods.future(name, call)).subscribeOn(LOOP);
      case MONO -> methods.mono(name, call).subscribeOn(LOOP);
      case FLUX -> methods.flux(name, call.flux()).last().subscribeOn(LOOP);
      case OPERATOR -> call.transformDeferred(CircuitBreakerOperator.of(breaker)).subscribeOn(LOOP);
      case FACTORY_MONO -> reactive.run(call, Mono::error).subscribeOn(LOOP);
      case FACTORY_FLUX -> reactive.run(call.flux(), Flux::error).last().subscribeOn(LOOP);
    };
  }

  /** Returns the result, or the class of the exception. */
  String call(ConfigurableApplicationContext shop, String name, Mono<String> call) {
    return guard(shop, name, call).onErrorResume(error -> Mono.just(error.getClass().getSimpleName()))
        .block(DEADLINE);
  }
}
