package breakerd;

import breakerd.Outcome.Result;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.net.SocketException;
import java.net.UnknownHostException;
import java.nio.channels.ClosedByInterruptException;
import java.nio.channels.UnresolvedAddressException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.regex.Pattern;

/** Classifies results and exceptions. It reads statuses by reflection, so that it depends on no HTTP or gRPC library. */
final class Classifier {
  private static final int CAUSES_MAX = 10;
  private static final Pattern OWN_FAULTS = Pattern.compile(
      "Too many open files|Cannot assign requested address|Network is (down|unreachable)|No route to host|No buffer space");
  private static final Set<String> RESPONSES = Set.of(
      "java.net.http.HttpResponse", "org.springframework.http.ResponseEntity", "okhttp3.Response", "retrofit2.Response");

  /** Spring Security has denied the caller. Its other exceptions may mean that an identity provider is down. */
  private static final Set<String> DENIALS = Set.of(
      "org.springframework.security.access.AccessDeniedException",
      "org.springframework.security.authentication.AccountStatusException",
      "org.springframework.security.authentication.AuthenticationCredentialsNotFoundException",
      "org.springframework.security.authentication.BadCredentialsException",
      "org.springframework.security.authentication.InsufficientAuthenticationException");

  private static final ClassValue<Boolean> IS_RESPONSE = new ClassValue<>() {
    @Override
    protected Boolean computeValue(Class<?> type) {
      return ancestors(type).stream().anyMatch(ancestor -> RESPONSES.contains(ancestor.getName()));
    }
  };

  private static final ClassValue<Map<String, Method>> METHODS = new ClassValue<>() {
    @Override
    protected Map<String, Method> computeValue(Class<?> type) {
      Map<String, Method> methods = new HashMap<>();
      // The class itself is often hidden, so the most general public declaration is used.
      ancestors(type).stream().filter(ancestor -> Modifier.isPublic(ancestor.getModifiers())).forEach(ancestor -> {
        for (Method method : ancestor.getMethods()) {
          methods.put(method.getName() + List.of(method.getParameterTypes()), method);
        }
      });
      return methods;
    }
  };

  private Classifier() {}

  /** Classifies a result by its HTTP status, if it is a response. Anything else is a success. */
  static Outcome ofValue(Object value) {
    return value != null && IS_RESPONSE.get(value.getClass()) ? ofStatusIn(value, 0).orElse(Outcome.SUCCESS) : Outcome.SUCCESS;
  }

  static Outcome ofException(Throwable error) {
    Set<String> classes = new LinkedHashSet<>();
    Outcome outcome = Outcome.of(Result.FAILURE, error.getClass().getSimpleName());
    Throwable cause = error;
    for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++, cause = cause.getCause()) {
      if (cause instanceof RejectedException) {
        return Outcome.CANCELLED;
      }
      for (Class<?> type = cause.getClass(); type != Object.class; type = type.getSuperclass()) {
        if (DENIALS.contains(type.getName())) {
          return Outcome.IGNORED;
        }
        classes.add(type.getSimpleName());
      }
      // Libraries implement their timeouts by cancelling the request or by closing its socket.
      outcome = outcome.result() == Result.TIMEOUT ? outcome : ofCause(cause).orElse(outcome);
    }
    List<String> names = outcome.isFailure() ? List.copyOf(classes) : List.of();
    return new Outcome(outcome.result(), outcome.kind(), outcome.ownFault(), outcome.retryAfter(), names);
  }

  private static Optional<Outcome> ofCause(Throwable cause) {
    boolean isUnresolved = cause instanceof UnknownHostException || cause instanceof UnresolvedAddressException;
    String name = cause.getClass().getSimpleName();
    if (name.contains("Timeout")) {
      return Optional.of(Outcome.TIMEOUT);
    } else if (isInterruption(cause)) {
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

  /** The socket of an interrupted virtual thread says so only in its message. */
  private static boolean isInterruption(Throwable cause) {
    return cause instanceof InterruptedException
        || cause instanceof CancellationException
        || cause instanceof ClosedByInterruptException
        || cause instanceof SocketException && "Closed by interrupt".equals(cause.getMessage());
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

  private static Object get(Object target, String... names) {
    return call(target, List.of(), names);
  }

  /** Calls the first of these methods that exists. Returns null if there is none, or if it fails. */
  private static Object call(Object target, List<String> arguments, String... names) {
    for (String name : target == null ? new String[0] : names) {
      Method method = METHODS.get(target.getClass()).get(name + (arguments.isEmpty() ? List.of() : List.of(String.class)));
      if (method != null) {
        try {
          return method.invoke(target, arguments.toArray());
        } catch (ReflectiveOperationException unavailable) {
          return null;
        }
      }
    }
    return null;
  }

  /** Returns the class, followed by its superclasses and interfaces. */
  private static List<Class<?>> ancestors(Class<?> type) {
    List<Class<?>> found = new ArrayList<>(List.of(type));
    for (int index = 0; index < found.size(); index++) {
      Optional.ofNullable(found.get(index).getSuperclass()).ifPresent(found::add);
      found.addAll(List.of(found.get(index).getInterfaces()));
    }
    return found;
  }
}
