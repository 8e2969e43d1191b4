package breakerd.bridge;

import breakerd.Outcome;
import breakerd.RejectedException;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerEvent;
import io.github.resilience4j.circuitbreaker.event.CircuitBreakerOnErrorEvent;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;

/** Converts what the application's predicates have made of a call into an outcome for the agent. */
final class Verdicts {
  private static final int CAUSES_MAX = 10;

  /** Rejections by guards further in. The service was not called, so other hosts must not count them. */
  private static final Set<String> REJECTIONS = Set.of(
      RejectedException.class.getName(), CallNotPermittedException.class.getName(),
      "io.github.resilience4j.bulkhead.BulkheadFullException", "io.github.resilience4j.ratelimiter.RequestNotPermitted");

  private Verdicts() {}

  /** The event is null if resilience4j has recorded nothing, and the error is null if the call has returned. */
  static Outcome outcome(CircuitBreakerEvent event, Throwable error) {
    if (error != null && causes(error).anyMatch(cause -> REJECTIONS.contains(cause.getClass().getName()))) {
      return Outcome.CANCELLED;
    } else if (event instanceof CircuitBreakerOnErrorEvent failed) {
      return error == null
          ? marked(Outcome.of(Outcome.Result.FAILURE, "recorded_result"), Stream.empty())
          : failure(Objects.requireNonNullElse(failed.getThrowable(), error));
    }
    return event != null && event.getEventType() == CircuitBreakerEvent.Type.SUCCESS ? Outcome.SUCCESS : Outcome.IGNORED;
  }

  private static Outcome failure(Throwable error) {
    Outcome outcome = Outcome.ofException(error);
    if (outcome.result() == Outcome.Result.ABANDONED) {
      return outcome;
    }
    // As in resilience4j, a list of classes does not match an exception's causes.
    return marked(outcome.isFailure() ? outcome : Outcome.of(Outcome.Result.FAILURE, error.getClass().getSimpleName()),
        Stream.<Class<?>>iterate(error.getClass(), type -> type != Object.class, Class::getSuperclass).map(Class::getSimpleName));
  }

  /** Adds the name by which a policy's {@code exceptions} accepts whatever the application has recorded. */
  private static Outcome marked(Outcome failure, Stream<String> classes) {
    return new Outcome(failure.result(), failure.kind(), failure.ownFault(), failure.retryAfter(),
        Stream.concat(Stream.of("resilience4j"), classes).distinct().toList());
  }

  private static Stream<Throwable> causes(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
  }
}
