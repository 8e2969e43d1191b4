package breakerd.internal.outcome;

import breakerd.Outcome;
import java.io.IOException;
import java.util.Arrays;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * Keeps documented results that no type or code can give.
 *
 * @deprecated Do not extend it. Add a type to tests/data/errors.json, or use {@code Service.classify}.
 */
@Deprecated
final class Guesses {
  /** The JDK's HTTP clients and Apache's refuse a method, or a body that exceeds its length, with these messages. */
  private static final Pattern INVALID_REQUEST = Pattern.compile("^Invalid HTTP method|^HTTP method TRACE doesn't"
      + "|^TRACE requests may not|^too many bytes written|Too many bytes in request body");

  private static final Pattern HELPERS = Pattern.compile("java\\.|org\\.springframework\\.util\\.");

  /** The exceptions with which drivers and ORMs refuse a value, and the classes that throw them. */
  private static final Map<Class<?>, Pattern> REFUSALS = Map.of(
      IllegalArgumentException.class,
      Pattern.compile("(redis\\.clients|io\\.lettuce|org\\.hibernate|org\\.springframework\\.(data|jdbc))\\."),
      NullPointerException.class, Pattern.compile("redis\\.clients\\.jedis\\.Command(Arguments|Objects)"),
      ClassCastException.class, Pattern.compile("org\\.postgresql\\.jdbc\\.Pg(ResultSet|PreparedStatement)"));

  private Guesses() {}

  static boolean isNamedTimeout(Throwable error) {
    return error.getClass().getSimpleName().contains("Timeout");
  }

  static boolean isInvalidRequest(Throwable error) {
    // The message of another class may quote a server's response.
    return (error instanceof IOException || error instanceof IllegalStateException)
        && INVALID_REQUEST.matcher(String.valueOf(error.getMessage())).find();
  }

  /** Returns whether a driver or an ORM has refused a value, such as a null key. */
  static boolean isRefusedValue(Throwable error) {
    Pattern throwers = REFUSALS.get(error.getClass());
    return throwers != null && Arrays.stream(error.getStackTrace())
        .map(StackTraceElement::getClassName)
        .filter(name -> !HELPERS.matcher(name).lookingAt())
        .limit(1)
        .anyMatch(name -> throwers.matcher(name).lookingAt());
  }

  /**
   * Classifies a cancelled PostgreSQL query, which is how the driver reports both {@code Statement.cancel} and
   * {@code setQueryTimeout}. The shortest such timeout is a second, and the driver's timer may be slightly early.
   */
  static Outcome ofCancelledQuery(boolean isWrappedAsTimeout, long tookNanos) {
    if (tookNanos != 0 && tookNanos < 990_000_000) {
      return Outcome.ABANDONED;
    }
    return isWrappedAsTimeout ? Outcome.TIMEOUT : tookNanos == 0 ? Outcome.ABANDONED : Marks.GAVE_UP;
  }
}
