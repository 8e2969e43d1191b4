package breakerd;

import breakerd.internal.outcome.Classifier;
import breakerd.internal.outcome.IgnoredStatuses;
import breakerd.internal.outcome.Marks;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeParseException;
import java.util.List;
import java.util.Objects;
import java.util.function.UnaryOperator;

/**
 * The outcome of a call, as it is reported to the agent.
 *
 * @param result how the call ended
 * @param kind names a failure, such as {@code connect} or {@code http_503}; may be empty
 * @param ownFault marks a failure of this host, such as a missing route, which other hosts do not count against the service
 * @param retryAfter the wait that the service asked for, or zero
 * @param classes the class names that a policy's {@code exceptions} and {@code ignore} lists may match
 */
public record Outcome(Result result, String kind, boolean ownFault, Duration retryAfter, List<String> classes) {
  public static final Outcome SUCCESS = of(Result.SUCCESS, "");
  public static final Outcome TIMEOUT = of(Result.TIMEOUT, "");
  public static final Outcome IGNORED = of(Result.IGNORED, "");
  public static final Outcome CANCELLED = of(Result.CANCELLED, "");
  public static final Outcome ABANDONED = of(Result.ABANDONED, "");

  /** How a call ended. */
  public enum Result {
    SUCCESS,
    FAILURE,
    TIMEOUT,
    THROTTLED,
    /** The outcome says nothing about the service's health. */
    IGNORED,
    /** The call was not made. */
    CANCELLED,
    /** The caller stopped waiting. The agent decides whether that is a timeout. */
    ABANDONED
  }

  /** Replaces a null {@code kind}, {@code retryAfter} or {@code classes} with an empty or zero value. */
  public Outcome {
    kind = Objects.requireNonNullElse(kind, "");
    retryAfter = Objects.requireNonNullElse(retryAfter, Duration.ZERO);
    classes = Objects.requireNonNullElse(classes, List.of());
  }

  /** Returns an outcome with only a result and a kind. */
  public static Outcome of(Result result, String kind) {
    return new Outcome(result, kind, false, Duration.ZERO, List.of());
  }

  /**
   * Classifies an exception by a database's error code, or else by the innermost of its causes that the library recognizes.
   * Beyond the rules that all libraries share (agent/docs/libraries.md), these apply:
   *
   * <ul>
   *   <li>Ignored: a denial of Spring Security, failed Bean Validation, a request that the HTTP client refuses to send, a
   *       servlet's client that has disconnected or sent too much data, an empty {@code Optional}, and a status below 500 other
   *       than 429 from {@code ResponseStatus} or a {@code WebApplicationException}.
   *   <li>Not counted, unless its cause is a known error, and thrown without the fallback: Spring AMQP's requeue, reject and
   *       acknowledge, {@code KafkaBackoffException}, {@code BpmnError} and Scala's {@code ControlThrowable}.
   *   <li>Abandoned, but retried and given the fallback: {@code GOAWAY received} and {@code too many concurrent streams} from the
   *       JDK's HTTP/2 client.
   *   <li>An unknown exception with {@code Timeout} in its class name is a timeout.
   *   <li>PostgreSQL's driver reports {@code setQueryTimeout} and {@code Statement.cancel} alike. Through Spring or JPA,
   *       that is a timeout. Through plain JDBC, the call is abandoned and not retried. The server's {@code statement_timeout}
   *       is always a timeout. A query that is cancelled within a second is always abandoned. One that is cancelled later runs
   *       the fallback, but through plain JDBC only if the library measured the call's duration.
   *   <li>A policy's {@code exceptions} and {@code ignore} match the exception's class and superclasses, and those of its
   *       causes.
   * </ul>
   */
  public static Outcome ofException(Throwable error) {
    return Classifier.ofException(error, 0);
  }

  /**
   * Classifies an HTTP response. {@code header} returns the value of a header, or null. Report the returned object itself, not
   * a copy of it. Otherwise a policy cannot count a status that is ignored by default.
   */
  public static Outcome ofStatus(int status, UnaryOperator<String> header) {
    if (status == 408) {
      return IgnoredStatuses.REQUEST_TIMEOUT;
    }
    if (status < 500 && status != 429) {
      return status < 400 ? SUCCESS : IgnoredStatuses.ofHttp(status);
    }
    Duration wait = status == 429 || status == 503 ? waitIn(header) : Duration.ZERO;
    return new Outcome(status == 429 ? Result.THROTTLED : Result.FAILURE, "http_" + status, false, wait, List.of());
  }

  /** Returns whether the outcome counts against the service. */
  public boolean isFailure() {
    return result == Result.FAILURE || result == Result.TIMEOUT || result == Result.THROTTLED;
  }

  boolean isAnswer() {
    return result == Result.SUCCESS || result == Result.IGNORED && this != Marks.CALLERS_ACT;
  }

  /** Returns whether it is an answer such as "forbidden" or "not found", which outdates a cached result. */
  boolean isNegative() {
    return result == Result.IGNORED && this != Marks.CALLERS_ACT && !kind.equals("http_408");
  }

  /** Reads Retry-After as seconds or as a date. A date counts from the response's own, because clocks differ. */
  private static Duration waitIn(UnaryOperator<String> header) {
    String value = Objects.requireNonNullElse(header.apply("Retry-After"), "").strip();
    if (value.matches("\\d{1,9}(\\.\\d+)?")) {
      return Duration.ofMillis((long) (Double.parseDouble(value) * 1000));
    }
    Instant from = date(header.apply("Date"), Instant.now());
    Duration wait = Duration.between(from, date(value, from));
    return wait.isNegative() ? Duration.ZERO : wait;
  }

  private static Instant date(String text, Instant otherwise) {
    try {
      return text == null || text.isEmpty() ? otherwise : DateTimeFormatter.RFC_1123_DATE_TIME.parse(text, Instant::from);
    } catch (DateTimeParseException invalid) {
      return otherwise;
    }
  }
}
