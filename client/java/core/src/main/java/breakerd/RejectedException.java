package breakerd;

import breakerd.internal.outcome.Classifier;
import java.net.ConnectException;
import java.time.Duration;
import java.util.Optional;

/** Thrown when a breaker or a limit rejects a call. The call was not made. */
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

  /**
   * Returns the reason code, such as {@code failure_rate} for an open breaker, or {@code max_concurrent} or
   * {@code rate_limited} for a limit. agent/docs/troubleshooting.md lists all codes.
   */
  public String code() {
    return rejection.code();
  }

  /** Returns a human-readable explanation of the rejection. */
  public String reason() {
    return rejection.reason();
  }

  /**
   * Returns what the decision was based on: {@code own} for calls on this host, {@code cluster} for calls on this host and its
   * peers, {@code hearsay} for calls on other hosts only, or {@code operator} for an override or a drill.
   */
  public String evidence() {
    return rejection.evidence();
  }

  /** Returns the time from the rejection until the call may be retried, if known. */
  public Optional<Duration> retryAfter() {
    return Optional.ofNullable(rejection.retryAfter());
  }
}
