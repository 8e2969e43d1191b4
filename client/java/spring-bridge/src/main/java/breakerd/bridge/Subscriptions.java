package breakerd.bridge;

import breakerd.Outcome;
import breakerd.Permit;
import java.util.concurrent.atomic.AtomicBoolean;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Defers a subscription until the agent has answered, and returns its permit if it is cancelled. */
final class Subscriptions {
  private Subscriptions() {}

  static <T> Mono<T> afterAnswer(Ticket ticket, Mono<T> guarded) {
    return (ticket.isAnswered() ? guarded : answer(ticket).then(guarded)).doFinally(signal -> abandon(ticket));
  }

  static <T> Flux<T> afterAnswer(Ticket ticket, Flux<T> guarded) {
    return (ticket.isAnswered() ? guarded : answer(ticket).thenMany(guarded)).doFinally(signal -> abandon(ticket));
  }

  /** Keeps a quiet or endless stream from looking like a hang, and from holding a probe. */
  static <T> Flux<T> asStream(Ticket ticket, Flux<T> source) {
    return Flux.defer(() -> {
      ticket.permit().ifPresent(Permit::expectStream);
      AtomicBoolean hasResponded = new AtomicBoolean();
      return source.doOnNext(item -> {
        if (!hasResponded.getAndSet(true)) {
          ticket.permit().ifPresent(Permit::responded);
        }
      });
    });
  }

  /** The application's code continues on one of Reactor's threads, not on the library's. */
  private static Mono<Object> answer(Ticket ticket) {
    return Mono.fromFuture(ticket.answer().handle((permit, error) -> null)).publishOn(Schedulers.parallel());
  }

  private static void abandon(Ticket ticket) {
    if (ticket.isAnswered()) {
      ticket.report(Outcome.ABANDONED);
    } else {
      ticket.answer().cancel(false);
      ticket.report(Outcome.CANCELLED);
    }
  }
}
