package breakerd;

import breakerd.internal.base.Futures;
import breakerd.internal.base.Threads;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Function;
import java.util.function.Supplier;

/** Requests the grant of a service with a {@link Choice}, and skips the instances that reject it. */
final class ChoiceAdmission {
  private ChoiceAdmission() {}

  static Grant acquire(Service service, Function<Service, Grant> request) {
    service.choice.weights().join();
    while (true) {
      try {
        return request.apply(service.choice.target(service));
      } catch (RejectedException rejected) {
        if (!service.choice.skip(rejected)) {
          throw rejected;
        }
      }
    }
  }

  static CompletableFuture<Grant> acquireAsync(Service service, Function<Service, CompletableFuture<Grant>> request) {
    return withWeights(service, Link.CONTINUATIONS, () -> Futures.start(() -> request.apply(service.choice.target(service)))
        .exceptionallyCompose(error -> Futures.unwrap(error) instanceof RejectedException cause && service.choice.skip(cause)
            ? later(Link.CONTINUATIONS, () -> acquireAsync(service, request)) : CompletableFuture.failedFuture(error))
        .toCompletableFuture());
  }

  /** Makes one attempt of a call that waits in the service's queue for any instance. */
  static CompletableFuture<Attempt> attempt(Service service, Function<Service, CompletableFuture<Attempt>> request) {
    return withWeights(service, Threads.SCHEDULER, () -> request.apply(service.choice.target(service))
        .thenCompose(result -> result instanceof Attempt.Refused refused && service.choice.skip(refused.cause())
            ? later(Threads.SCHEDULER, () -> attempt(service, request)) : CompletableFuture.completedFuture(result)));
  }

  private static <T> CompletableFuture<T> withWeights(Service service, Executor executor, Supplier<CompletableFuture<T>> next) {
    CompletableFuture<Void> weights = service.choice.weights();
    return weights.isDone() ? next.get() : weights.thenComposeAsync(done -> next.get(), executor);
  }

  /** Keeps the stack shallow, however many instances reject. */
  private static <T> CompletableFuture<T> later(Executor executor, Supplier<CompletableFuture<T>> next) {
    return CompletableFuture.supplyAsync(next, executor).thenCompose(Function.identity());
  }
}
