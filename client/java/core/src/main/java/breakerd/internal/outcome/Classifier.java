package breakerd.internal.outcome;

import static breakerd.internal.base.Reflection.call;
import static breakerd.internal.base.Reflection.get;

import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.RejectedException;
import breakerd.internal.base.Reflection;
import breakerd.internal.base.Warning;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.lang.annotation.Annotation;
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
@SuppressWarnings("deprecation")
public final class Classifier {
  private static final int CAUSES_MAX = 10;
  private static final Pattern OWN_FAULTS = Pattern.compile(
      "Too many open files|Cannot assign requested address|Network is (down|unreachable)|No route to host|No buffer space");
  private static final Set<String> RESPONSES = Set.of(
      "java.net.http.HttpResponse", "org.springframework.http.ResponseEntity", "okhttp3.Response", "retrofit2.Response");
  private static final Set<String> GRPC_ERRORS = Set.of("io.grpc.StatusException", "io.grpc.StatusRuntimeException");
  private static final Set<String> JAX_RS_ERRORS = Set.of("jakarta.ws.rs.WebApplicationException");

  /** The socket of a virtual thread, OkHttp and the JDK's HTTP client show a cancellation only in their messages. */
  private static final Set<String> CANCELLED_IO = Set.of("Closed by interrupt", "interrupted", "Canceled", "Request cancelled");

  /**
   * The JDK's HTTP/2 client fails calls that other clients queue or finish: those above the server's limit on streams, and
   * all that are in flight when a healthy server retires the connection.
   */
  private static final Pattern DROPPED_STREAM = Pattern.compile("^too many concurrent streams$|: GOAWAY received$");

  /** The outcomes that a guard has given to exceptions, so that fallbacks, retries and outer guards agree with it. */
  private static final Map<Throwable, Outcome> DECIDED = Collections.synchronizedMap(new WeakHashMap<>());

  private static final Warning UNREADABLE = new Warning();

  private static final ClassValue<Boolean> IS_RESPONSE = new ClassValue<>() {
    @Override
    protected Boolean computeValue(Class<?> type) {
      return !Collections.disjoint(RESPONSES, Reflection.types(type));
    }
  };

  private Classifier() {}

  public static void decide(Throwable error, Outcome outcome) {
    // The map would otherwise keep an equal exception as its key, and drop the entry with that one.
    DECIDED.remove(error);
    DECIDED.put(error, outcome);
  }

  /** Returns the outcome that a guard has given to this exception, or null. */
  static Outcome decided(Throwable error) {
    return DECIDED.get(error);
  }

  /** Classifies one exception, without its causes, if it has a code or a status, or is a timeout or a network error. */
  static Optional<Outcome> ofRemote(Throwable cause) {
    return DatabaseErrors.ofCode(cause).or(() -> ofAws(cause)).or(() -> ofCause(cause, ErrorRules.codeOf(cause)))
        .or(() -> DatabaseErrors.ofClass(cause))
        .or(() -> Optional.of(ClientErrors.POOL_TIMEOUT).filter(timeout -> ClientErrors.isPoolTimeout(cause)));
  }

  public static boolean isRejection(Throwable error) {
    try {
      return causes(error).anyMatch(RejectedException.class::isInstance);
    } catch (RuntimeException | LinkageError unreadable) {
      return false;
    }
  }

  /** Returns whether the exception is an instruction to a framework, such as to requeue a message. */
  public static boolean isControlFlow(Throwable error) {
    return causes(error).map(ErrorRules::codeOf).anyMatch("control_flow"::equals);
  }

  /** Returns whether the HTTP client has abandoned a call whose result the caller still wants. */
  public static boolean isDropped(Throwable error) {
    return causes(error).anyMatch(Classifier::isDroppedStream);
  }

  /** Returns whether the exception shows that its thread was interrupted, or its request cancelled. */
  public static boolean isInterrupt(Throwable error) {
    return ofException(error, 0).result() != Result.TIMEOUT
        && causes(error).anyMatch(cause -> cause instanceof InterruptedException || isInterruption(cause));
  }

  private static boolean isDroppedStream(Throwable cause) {
    return cause instanceof IOException && DROPPED_STREAM.matcher(String.valueOf(cause.getMessage())).find();
  }

  public static Stream<Throwable> causes(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
  }

  /** Classifies a result by its HTTP status, if it is a response. Anything else is a success. */
  public static Outcome ofValue(Object value) {
    try {
      return isResponse(value) ? ofStatusIn(value, 0).orElse(Outcome.SUCCESS) : Outcome.SUCCESS;
    } catch (RuntimeException | LinkageError problem) {
      return ofUnreadable(value, problem);
    }
  }

  public static boolean isResponse(Object value) {
    return value != null && IS_RESPONSE.get(value.getClass());
  }

  /** Classifies the exception of a call. {@code tookNanos} is zero if the duration is unknown. */
  public static Outcome ofException(Throwable error, long tookNanos) {
    try {
      return ofCauses(causes(error).toList(), tookNanos);
    } catch (RuntimeException | LinkageError problem) {
      return ofUnreadable(error, problem);
    }
  }

  private static Outcome ofUnreadable(Object ending, Throwable problem) {
    UNREADABLE.log("breakerd cannot read a " + ending.getClass().getName() + ", so it counts as a failure: " + problem);
    return Outcome.of(Result.FAILURE, ending.getClass().getSimpleName());
  }

  private static Outcome ofCauses(List<Throwable> causes, long tookNanos) {
    Outcome unrecognized = Outcome.of(Result.FAILURE, causes.get(0).getClass().getSimpleName());
    Outcome general = unrecognized;
    Outcome outcome = unrecognized;
    Optional<Outcome> answer = Optional.empty();
    for (Throwable cause : causes) {
      Outcome decided = cause instanceof RejectedException ? Outcome.CANCELLED : DECIDED.get(cause);
      String type = ErrorRules.codeOf(cause);
      if (decided != null || type.equals("caller_left")) {
        return Objects.requireNonNullElse(decided, Marks.CALLERS_ACT);
      } else if (type.equals("caller_fault") || Guesses.isInvalidRequest(cause)) {
        return Outcome.IGNORED;
      } else if (answer.isEmpty() && ClientErrors.lacksCredentials(cause)) {
        return withClasses(ErrorRules.of("no_credentials"), general, causes);
      } else if (answer.isEmpty() && ClientErrors.isPoolTimeout(cause)) {
        return withClasses(ofPoolTimeout(causes.subList(causes.indexOf(cause) + 1, causes.size())), Outcome.TIMEOUT, causes);
      } else if (DatabaseErrors.isCancelledQuery(cause)) {
        Outcome cancelled = withClasses(Guesses.ofCancelledQuery(outcome.result() == Result.TIMEOUT, tookNanos), general, causes);
        if (tookNanos != 0) {
          decide(cause, cancelled);
        }
        return cancelled;
      }
      Optional<Outcome> meaning = ofCause(cause, type);
      Optional<Outcome> coded = DatabaseErrors.ofCode(cause).or(() -> ofAws(cause));
      // A code decides, whatever wraps it. Only a lost connection is explained by its cause.
      answer = answer.isPresent() ? answer : coded.filter(found -> !found.equals(DatabaseErrors.CONNECT));
      general = refine(general, meaning);
      outcome = refine(outcome, meaning.isPresent() ? meaning : coded.or(() -> DatabaseErrors.ofClass(cause)));
      if (cause instanceof UnknownHostException) {
        // Its cause, such as a timeout, is about the name server.
        break;
      }
    }
    if (answer.isEmpty() && outcome.result() == Result.FAILURE && isInterruptedTransfer(causes)) {
      return Outcome.ABANDONED;
    }
    if (outcome == unrecognized && causes.stream().anyMatch(Guesses::isRefusedValue)) {
      outcome = ErrorRules.of("misuse");
    }
    return withClasses(answer.orElse(outcome), general, causes);
  }

  private static Outcome ofPoolTimeout(List<Throwable> reasons) {
    if (reasons.stream().noneMatch(ClientErrors::isConnectionError)) {
      return ClientErrors.POOL_TIMEOUT;
    }
    Outcome reason = ofCauses(reasons, 0);
    return reason.isFailure() ? reason : Outcome.TIMEOUT;
  }

  /** A timeout stays one, because libraries implement it by cancelling the request or by closing its socket. */
  private static Outcome refine(Outcome outer, Optional<Outcome> inner) {
    return outer.result() == Result.TIMEOUT ? outer : inner.orElse(outer);
  }

  /** Adds the names that a policy may list: aliases, classes, and the kind that the error has without its code. */
  private static Outcome withClasses(Outcome outcome, Outcome general, List<Throwable> causes) {
    if (!outcome.isFailure() && outcome.kind().isEmpty()) {
      return outcome;
    }
    Set<String> names = new LinkedHashSet<>(outcome.classes());
    if (general.isFailure() && !general.equals(outcome)) {
      names.add(general.result() == Result.TIMEOUT ? "timeout" : general.kind());
    }
    for (Throwable cause : causes) {
      if (outcome.result() != Result.TIMEOUT && Guesses.isNamedTimeout(cause)) {
        names.add("timeout");
      }
      for (Class<?> type = cause.getClass(); type != Object.class; type = type.getSuperclass()) {
        names.add(type.getSimpleName());
      }
    }
    return new Outcome(outcome.result(), outcome.kind(), outcome.ownFault(), outcome.retryAfter(), List.copyOf(names));
  }

  private static Optional<Outcome> ofCause(Throwable cause, String type) {
    boolean isUnresolved = cause instanceof UnknownHostException || cause instanceof UnresolvedAddressException;
    Optional<Outcome> status = statusOf(cause);
    boolean isUnexplained = type.isEmpty() && status.filter(found -> !found.kind().equals("http_408")).isEmpty();
    if (type.equals("timeout") || isUnexplained && Guesses.isNamedTimeout(cause)
        || cause instanceof InterruptedIOException && "timeout".equals(cause.getMessage())) {
      return Optional.of(Outcome.TIMEOUT);
    } else if (type.equals("abandoned") || isInterruption(cause) || isDroppedStream(cause)) {
      return Optional.of(Outcome.ABANDONED);
    } else if (isUnresolved || cause instanceof SocketException) {
      boolean isOwn = isUnresolved || OWN_FAULTS.matcher(String.valueOf(cause.getMessage())).find();
      return Optional.of(new Outcome(Result.FAILURE, "connect", isOwn, Duration.ZERO, List.of()));
    }
    return status;
  }

  private static Optional<Outcome> statusOf(Throwable cause) {
    if (Reflection.isAny(cause, GRPC_ERRORS) && get(get(get(cause, "getStatus"), "getCode"), "value") instanceof Integer code) {
      return Optional.of(ClientErrors.isOversizedMessage(cause) ? Outcome.IGNORED : ofGrpc(code));
    } else if (Reflection.isAny(cause, JAX_RS_ERRORS)) {
      // A JAX-RS client throws these too, so the status may be the service's.
      Object status = get(get(cause, "getResponse"), "getStatus");
      return ofOwnAnswer(status).map(ignored -> IgnoredStatuses.ofHttp((Integer) status));
    }
    return ofStatusIn(cause, 300).or(() -> ofResponseStatus(cause.getClass()));
  }

  /** Reads Spring's {@code ResponseStatus}, whose two attributes are aliases with the default 500. */
  private static Optional<Outcome> ofResponseStatus(Class<?> type) {
    for (Annotation annotation : type.getAnnotations()) {
      if (annotation.annotationType().getName().equals("org.springframework.web.bind.annotation.ResponseStatus")) {
        return Stream.of("value", "code").flatMap(name -> ofOwnAnswer(get(get(annotation, name), "value")).stream()).findFirst();
      }
    }
    return type == Throwable.class ? Optional.empty() : ofResponseStatus(type.getSuperclass());
  }

  /** A web framework turns such an exception into a redirect, a 404 or a similar response. */
  private static Optional<Outcome> ofOwnAnswer(Object status) {
    return status instanceof Integer code && code < 500 && code != 429 ? Optional.of(Outcome.IGNORED) : Optional.empty();
  }

  private static boolean isInterruption(Throwable cause) {
    return cause.getClass() == InterruptedIOException.class && cause.getMessage() == null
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
    return code instanceof String && ErrorRules.has("aws_" + code)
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
      default -> IgnoredStatuses.ofGrpc(code);
    };
  }

  private static Optional<Outcome> ofStatusIn(Object carrier, int lowest) {
    Object status = get(carrier, "getStatusCode", "statusCode", "status", "code");
    if ((status instanceof Integer ? status : get(status, "value")) instanceof Integer code && code >= lowest && code < 600) {
      return Optional.of(Outcome.ofStatus(code, name -> header(carrier, name)));
    }
    return Optional.empty();
  }

  /** Returns whether a response or an exception has that header, whatever its status and value. */
  public static boolean hasRetryAfter(Object carrier) {
    return header(carrier, "Retry-After") != null;
  }

  private static String header(Object carrier, String name) {
    Object headers = get(carrier, "getResponseHeaders", "getHeaders", "responseHeaders", "headers");
    Object value = headers instanceof Map<?, ?> map ? map.get(name) : call(headers, List.of(name), "allValues", "values", "get");
    return value instanceof Collection<?> values && !values.isEmpty() ? String.valueOf(values.iterator().next()) : null;
  }
}
