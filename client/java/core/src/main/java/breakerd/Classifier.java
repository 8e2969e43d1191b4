package breakerd;

import static breakerd.Reflection.call;
import static breakerd.Reflection.get;

import breakerd.Outcome.Result;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.ConnectException;
import java.net.SocketException;
import java.net.UnknownHostException;
import java.nio.channels.UnresolvedAddressException;
import java.time.Duration;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Classifies results and exceptions. It reads statuses by reflection, so that it depends on no HTTP or gRPC library. */
final class Classifier {
  private static final int CAUSES_MAX = 10;
  private static final Pattern OWN_FAULTS = Pattern.compile(
      "Too many open files|Cannot assign requested address|Network is (down|unreachable)|No route to host|No buffer space");
  private static final Set<String> RESPONSES = Set.of(
      "java.net.http.HttpResponse", "org.springframework.http.ResponseEntity", "okhttp3.Response", "retrofit2.Response");

  /** The application's own caller has left. */
  private static final Set<String> DISCONNECTIONS = Set.of(
      "org.apache.catalina.connector.ClientAbortException",
      "org.springframework.web.context.request.async.AsyncRequestNotUsableException");

  /**
   * The application's own caller has sent invalid input, or is denied. Spring Security's other exceptions may
   * mean that an identity provider is down.
   */
  private static final Set<String> CALLER_FAULTS = Set.of(
      "org.springframework.web.multipart.MaxUploadSizeExceededException",
      "org.springframework.security.access.AccessDeniedException",
      "org.springframework.security.authentication.AccountStatusException",
      "org.springframework.security.authentication.AuthenticationCredentialsNotFoundException",
      "org.springframework.security.authentication.BadCredentialsException",
      "org.springframework.security.authentication.InsufficientAuthenticationException");

  private static final Set<String> AWS_THROTTLING = Set.of(
      "BandwidthLimitExceeded", "EC2ThrottledException", "LimitExceededException", "PriorRequestNotComplete",
      "ProvisionedThroughputExceededException", "RequestLimitExceeded", "RequestThrottled", "RequestThrottledException",
      "SlowDown", "ThrottledException", "Throttling", "ThrottlingException", "TooManyRequestsException");

  private static final Set<String> INTERRUPTIONS = Set.of(
      "java.lang.InterruptedException", "java.util.concurrent.CancellationException",
      "java.nio.channels.ClosedByInterruptException", "com.mysql.cj.exceptions.OperationCancelledException",
      "com.mysql.cj.jdbc.exceptions.MySQLStatementCancelledException",
      "com.amazonaws.AbortedException", "software.amazon.awssdk.core.exception.AbortedException");

  /** The socket of a virtual thread, OkHttp and the JDK's HTTP client show a cancellation only in their messages. */
  private static final Set<String> CANCELLED_IO = Set.of("Closed by interrupt", "interrupted", "Canceled", "Request cancelled");

  /**
   * The JDK's HTTP/2 client fails calls that other clients queue or finish: those above the server's limit on streams, and
   * all that are in flight when a healthy server retires the connection.
   */
  private static final Pattern DROPPED_STREAM = Pattern.compile("^too many concurrent streams$|: GOAWAY received$");

  /** The JDK's HTTP clients and Apache's refuse a method, or a body that exceeds its length, with these messages. */
  private static final Pattern INVALID_REQUEST = Pattern.compile("^Invalid HTTP method|^HTTP method TRACE doesn't"
      + "|^TRACE requests may not|^too many bytes written|Too many bytes in request body");

  /** Exceptions that an inner guard has found to be the caller's own, and how they count. */
  private static final Map<Throwable, Outcome> CAUSED_BY_CALLER = Collections.synchronizedMap(new WeakHashMap<>());

  private static final Warning UNREADABLE = new Warning();

  private static final ClassValue<Boolean> IS_RESPONSE = new ClassValue<>() {
    @Override
    protected Boolean computeValue(Class<?> type) {
      return !Collections.disjoint(RESPONSES, Reflection.types(type));
    }
  };

  private Classifier() {}

  static void blameCaller(Throwable error, Outcome outcome) {
    CAUSED_BY_CALLER.put(error, outcome);
  }

  /** Returns whether the exception comes from closing a stalled body, as a caller's own timer does. */
  static boolean isClosedStall(Throwable error) {
    return causes(error).map(CAUSED_BY_CALLER::get).anyMatch(Outcome.ABANDONED::equals);
  }

  /** Returns whether the HTTP client has abandoned a call whose result the caller still wants. */
  static boolean isDropped(Throwable error) {
    return causes(error).anyMatch(Classifier::isDroppedStream);
  }

  private static boolean isDroppedStream(Throwable cause) {
    return cause instanceof IOException && DROPPED_STREAM.matcher(String.valueOf(cause.getMessage())).find();
  }

  private static Stream<Throwable> causes(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
  }

  /** Classifies a result by its HTTP status, if it is a response. Anything else is a success. */
  static Outcome ofValue(Object value) {
    return isResponse(value) ? ofStatusIn(value, 0).orElse(Outcome.SUCCESS) : Outcome.SUCCESS;
  }

  static boolean isResponse(Object value) {
    return value != null && IS_RESPONSE.get(value.getClass());
  }

  /** Classifies the exception of a call. {@code tookNanos} is zero if the duration is unknown. */
  static Outcome ofException(Throwable error, long tookNanos) {
    try {
      return ofCauses(causes(error).toList(), tookNanos);
    } catch (RuntimeException | LinkageError problem) {
      UNREADABLE.log("breakerd cannot read a " + error.getClass().getName() + ", so it counts as a failure: " + problem);
      return Outcome.of(Result.FAILURE, error.getClass().getSimpleName());
    }
  }

  private static Outcome ofCauses(List<Throwable> causes, long tookNanos) {
    Outcome unrecognized = Outcome.of(Result.FAILURE, causes.get(0).getClass().getSimpleName());
    Outcome general = unrecognized;
    Outcome outcome = unrecognized;
    Optional<Outcome> answer = Optional.empty();
    for (Throwable cause : causes) {
      if (cause instanceof RejectedException) {
        return Outcome.CANCELLED;
      } else if (Reflection.isAny(cause, DISCONNECTIONS) || CAUSED_BY_CALLER.containsKey(cause)) {
        return CAUSED_BY_CALLER.getOrDefault(cause, Outcome.CALLERS_ACT);
      } else if (Reflection.isAny(cause, CALLER_FAULTS) || isInvalidRequest(cause)) {
        return Outcome.IGNORED;
      }
      Optional<Outcome> meaning = ofCause(cause);
      Optional<Outcome> coded = DatabaseErrors.ofCode(cause).or(() -> ofAws(cause));
      if (DatabaseErrors.isQueryTimeout(cause, outcome.result() == Result.TIMEOUT, tookNanos)) {
        coded = Optional.of(Outcome.TIMEOUT);
      }
      // A code decides, whatever wraps it. Only a lost connection is explained by its cause.
      answer = answer.isPresent() ? answer : coded.filter(found -> !found.equals(DatabaseErrors.CONNECT));
      general = refine(general, meaning);
      outcome = refine(outcome, meaning.isPresent() ? meaning : coded.or(() -> DatabaseErrors.ofClass(cause)));
    }
    if (answer.isEmpty() && outcome.result() == Result.FAILURE && isInterruptedTransfer(causes)) {
      return Outcome.ABANDONED;
    }
    if (outcome == unrecognized && causes.stream().anyMatch(DatabaseErrors::isRefusedValue)) {
      outcome = DatabaseErrors.MISUSE;
    }
    return withClasses(answer.orElse(outcome), general, causes);
  }

  private static boolean isInvalidRequest(Throwable error) {
    // The message of another class may quote a server's response.
    return (error instanceof IOException || error instanceof IllegalStateException)
        && INVALID_REQUEST.matcher(String.valueOf(error.getMessage())).find();
  }

  /** A timeout stays one, because libraries implement it by cancelling the request or by closing its socket. */
  private static Outcome refine(Outcome outer, Optional<Outcome> inner) {
    return outer.result() == Result.TIMEOUT ? outer : inner.orElse(outer);
  }

  /** Adds the names that a policy may list: the classes, and the kind that the error has without its code. */
  private static Outcome withClasses(Outcome outcome, Outcome general, List<Throwable> causes) {
    if (!outcome.isFailure() && outcome.kind().isEmpty()) {
      return outcome;
    }
    Set<String> names = new LinkedHashSet<>();
    if (general.isFailure() && !general.equals(outcome)) {
      names.add(general.result() == Result.TIMEOUT ? "timeout" : general.kind());
    }
    for (Throwable cause : causes) {
      for (Class<?> type = cause.getClass(); type != Object.class; type = type.getSuperclass()) {
        names.add(type.getSimpleName());
      }
    }
    return new Outcome(outcome.result(), outcome.kind(), outcome.ownFault(), outcome.retryAfter(), List.copyOf(names));
  }

  private static Optional<Outcome> ofCause(Throwable cause) {
    boolean isUnresolved = cause instanceof UnknownHostException || cause instanceof UnresolvedAddressException;
    String name = cause.getClass().getSimpleName();
    if (name.contains("Timeout") || cause instanceof InterruptedIOException && "timeout".equals(cause.getMessage())) {
      return Optional.of(Outcome.TIMEOUT);
    } else if (isInterruption(cause) || isDroppedStream(cause)) {
      return Optional.of(Outcome.ABANDONED);
    } else if (isUnresolved || cause instanceof SocketException) {
      boolean isOwn = isUnresolved || OWN_FAULTS.matcher(String.valueOf(cause.getMessage())).find();
      return Optional.of(new Outcome(Result.FAILURE, "connect", isOwn, Duration.ZERO, List.of()));
    } else if (cause.getClass().getName().startsWith("io.grpc.Status")
        && get(get(get(cause, "getStatus"), "getCode"), "value") instanceof Integer code) {
      return Optional.of(ofGrpc(code));
    }
    return ofStatusIn(cause, 300);
  }

  private static boolean isInterruption(Throwable cause) {
    return Reflection.isAny(cause, INTERRUPTIONS)
        || cause.getClass() == InterruptedIOException.class && cause.getMessage() == null
        || cause instanceof IOException && CANCELLED_IO.contains(String.valueOf(cause.getMessage()));
  }

  /** Some drivers turn an interrupt into an ordinary I/O error. It cannot cause a refusal or a failed lookup. */
  private static boolean isInterruptedTransfer(List<Throwable> causes) {
    return Thread.currentThread().isInterrupted() && causes.stream().anyMatch(IOException.class::isInstance)
        && causes.stream().noneMatch(cause -> cause instanceof ConnectException || cause instanceof UnknownHostException);
  }

  private static Optional<Outcome> ofAws(Throwable cause) {
    Object details = get(cause, "awsErrorDetails");
    Object code = details == null ? get(cause, "getErrorCode") : get(details, "errorCode");
    return code instanceof String && AWS_THROTTLING.contains(code)
        ? Optional.of(Outcome.ofStatus(429, name -> header(cause, name)))
        : Optional.empty();
  }

  private static Outcome ofGrpc(int code) {
    return switch (code) {
      case 0 -> Outcome.SUCCESS;
      case 1 -> Outcome.ABANDONED;
      case 4 -> Outcome.TIMEOUT;
      case 8 -> Outcome.of(Result.THROTTLED, "grpc_8");
      case 2, 13, 14, 15 -> Outcome.of(Result.FAILURE, "grpc_" + code);
      default -> Outcome.IGNORED;
    };
  }

  private static Optional<Outcome> ofStatusIn(Object carrier, int lowest) {
    Object status = get(carrier, "getStatusCode", "statusCode", "status", "code");
    if ((status instanceof Integer ? status : get(status, "value")) instanceof Integer code && code >= lowest && code < 600) {
      return Optional.of(Outcome.ofStatus(code, name -> header(carrier, name)));
    }
    return Optional.empty();
  }

  private static String header(Object carrier, String name) {
    Object headers = get(carrier, "getResponseHeaders", "getHeaders", "responseHeaders", "headers");
    Object value = headers instanceof Map<?, ?> map ? map.get(name) : call(headers, List.of(name), "allValues", "values", "get");
    return value instanceof Collection<?> values && !values.isEmpty() ? String.valueOf(values.iterator().next()) : null;
  }
}
