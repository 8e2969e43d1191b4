package breakerd.bridge;

import breakerd.Outcome;
import breakerd.Permit;
import breakerd.Service;
import java.util.function.Function;
import org.springframework.cloud.client.circuitbreaker.ConfigBuilder;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreaker;
import org.springframework.cloud.client.circuitbreaker.ReactiveCircuitBreakerFactory;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Like {@link BlockingFactory}, for Reactor. The policy's timeout limits the wait for the first item. */
final class ReactiveFactory extends ReactiveCircuitBreakerFactory<String, ConfigBuilder<String>> {
  private final Services services;
  private volatile Function<String, String> names = Function.identity();

  ReactiveFactory(Services services) {
    this.services = services;
  }

  @Override
  public ReactiveCircuitBreaker create(String id) {
    return new Breaker(services.of(names.apply(id)));
  }

  @Override
  protected ConfigBuilder<String> configBuilder(String id) {
    return () -> names.apply(id);
  }

  @Override
  public void configureDefault(Function<String, String> nameOfId) {
    names = nameOfId;
  }

  private record Breaker(Service service) implements ReactiveCircuitBreaker {
    @Override
    public <T> Mono<T> run(Mono<T> call, Function<Throwable, Mono<T>> fallback) {
      Mono<T> guarded = guard(ticket -> call.flux()).singleOrEmpty();
      return fallback == null ? guarded : guarded.onErrorResume(fallback);
    }

    @Override
    public <T> Flux<T> run(Flux<T> call, Function<Throwable, Flux<T>> fallback) {
      Flux<T> guarded = guard(ticket -> Subscriptions.asStream(ticket, call));
      return fallback == null ? guarded : guarded.onErrorResume(fallback);
    }

    private <T> Flux<T> guard(Function<Ticket, Flux<T>> call) {
      return Flux.defer(() -> {
        Ticket ticket = Ticket.request(Ticket.forSubscription(service));
        return Subscriptions.afterAnswer(ticket,
            Mono.fromFuture(ticket.answer(), true).flatMapMany(permit -> reporting(permit, call.apply(ticket))));
      });
    }

    private static <T> Flux<T> reporting(Permit permit, Flux<T> call) {
      return permit.timeout().map(timeout -> call.timeout(Mono.delay(timeout))).orElse(call)
          .doOnComplete(() -> permit.report(Outcome.SUCCESS))
          .doOnError(error -> permit.report(Outcome.ofException(error)));
    }
  }
}
