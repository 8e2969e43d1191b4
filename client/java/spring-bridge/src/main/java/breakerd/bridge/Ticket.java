package breakerd.bridge;

import breakerd.Action;
import breakerd.EventLoops;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.Service;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * The agent's answer for one call: a permit, a rejection, or null if the agent was not asked. It may still be on its way. The
 * probe is null unless the call may pass resilience4j's open breaker.
 */
record Ticket(CompletableFuture<Permit> answer, EarlyProbes.Probe probe) {
  static final Ticket NONE = new Ticket(CompletableFuture.completedFuture(null));

  Ticket(CompletableFuture<Permit> answer) {
    this(answer, null);
  }

  /** Waits for the answer unless this is an event loop, so that other calls keep their thread and its local values. */
  static Ticket request(Service service) {
    try {
      return new Ticket(
          EventLoops.isCurrentThread() ? service.acquireAsync() : CompletableFuture.completedFuture(service.acquire()));
    } catch (RejectedException rejected) {
      return new Ticket(CompletableFuture.failedFuture(rejected));
    }
  }

  /** Returns the service for a subscription. It holds no thread, and is deferred only on an event loop. */
  static Service forSubscription(Service service) {
    return EventLoops.isCurrentThread() ? service : service.asynchronous();
  }

  boolean isAnswered() {
    return answer.isDone();
  }

  Optional<Permit> permit() {
    return isAnswered() && !answer.isCompletedExceptionally() ? Optional.ofNullable(answer.join()) : Optional.empty();
  }

  Optional<RejectedException> rejection() {
    return answer.isCompletedExceptionally() && answer.handle((permit, error) -> error).join() instanceof RejectedException found
        ? Optional.of(found)
        : Optional.empty();
  }

  /** Runs the call so that guards inside it share the permit. */
  <T, E extends Throwable> T run(Action<T, E> call) throws E {
    Optional<Permit> permit = permit();
    return permit.isPresent() ? permit.get().run(call) : call.run();
  }

  /** Only the first report counts. */
  void report(Outcome outcome) {
    answer.thenAccept(permit -> {
      if (permit != null) {
        permit.report(outcome);
      }
    });
    if (probe != null) {
      probe.end(outcome);
    }
  }
}
