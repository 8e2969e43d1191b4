package breakerd;

import breakerd.internal.outcome.Classifier;
import java.net.ConnectException;
import java.time.Duration;
import java.util.Optional;

/** A breaker has rejected the call, so it was not made. */
public final class RejectedException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  /** How long a drill delays the rejection. */
  final long waitNanos;

  final Protocol.Rejection rejection;

  RejectedException(Protocol.Rejection rejection, long waitNanos) {
    super("calls to " + rejection.service() + " are rejected: " + rejection.reason());
    this.rejection = rejection;
    this.waitNanos = waitNanos;
  }

  /** Returns a copy for a caller that gets it this much later. */
  RejectedException after(long nanos) {
    Duration wait = retryAfter().map(hint -> hint.minusNanos(nanos)).map(left -> left.isNegative() ? Duration.ZERO : left)
        .orElse(null);
    return new RejectedException(new Protocol.Rejection(service(), state(), code(), evidence(), wait, reason()), 0);
  }

  /** Returns the rejection if an adapter has reported it as a {@link ConnectException}, and otherwise the argument. */
  public static Throwable unwrap(Throwable error) {
    return Classifier.causes(error).filter(ConnectException.class::isInstance).map(Throwable::getCause)
        .filter(RejectedException.class::isInstance).findFirst().orElse(error);
  }

  /** Returns the service whose breaker rejected the call: the one called, or an ancestor. */
  public String service() {
    return rejection.service();
  }

  /** Returns the state of that breaker, such as {@code open}, {@code half_open} or {@code ramping}. */
  public String state() {
    return rejection.state();
  }

  /** Returns the code of the reason, such as {@code failure_rate}. */
  public String code() {
    return rejection.code();
  }

  /** Returns the reason for people. */
  public String reason() {
    return rejection.reason();
  }

  /** Returns {@code own}, {@code operator}, {@code cluster} or {@code hearsay}. */
  public String evidence() {
    return rejection.evidence();
  }

  /** Returns the time from the rejection until the call may be retried, if known. */
  public Optional<Duration> retryAfter() {
    return Optional.ofNullable(rejection.retryAfter());
  }
}
