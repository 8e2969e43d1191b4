package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.RejectedException;
import breakerd.internal.base.Reflection;
import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Tells a failure of the service from an exception that may be a denial, which a cache must not answer. Both count as failures,
 * so this decides nothing about reports. agent/docs/libraries.md has the rule.
 */
public enum Attribution {
  /** The service's failure, or a cancellation. */
  ATTRIBUTED,
  DENIAL,
  UNKNOWN;

  private static final int DEPTH_MAX = 3;
  private static final Set<String> DENIALS = Set.of("java.nio.file.AccessDeniedException", "java.lang.SecurityException");

  /** The rejections of resilience4j, and the exceptions of a failed transfer that have no kind. */
  private static final Pattern OUTAGE_TYPES = Pattern.compile("RequestNotPermitted|(CallNotPermitted|BulkheadFull|SSL|EOF"
      + "|ClosedChannel|NoHttpResponse|ConnectionClosed|MalformedChunkCoding|PrematureClose|StreamReset|NativeIo)Exception");

  /** The JDK's clients and OkHttp have only these messages for a failed transfer or a status. */
  private static final Pattern OUTAGE_TEXTS = Pattern.compile("Server returned HTTP response code: (5..|429)|Premature EOF"
      + "|Connection reset|Broken pipe|Received RST_STREAM|Invalid (Http response|status line)|Unexpected status line"
      + "|unexpected end of stream");

  /** Libraries suppress these to add a stack trace or the text of an earlier attempt. */
  private static final Pattern NOTES =
      Pattern.compile("java\\.lang\\.Exception$|java\\.io\\.IOException$|reactor\\.|kotlinx\\.|software\\.amazon\\.");

  /** Follows the outermost cause that says anything. {@code listed} has the names in the policy's lists. */
  public static Attribution of(Throwable error, List<String> listed) {
    try {
      return ofCauses(error, listed, 0);
    } catch (RuntimeException | LinkageError unreadable) {
      return DENIAL;
    }
  }

  /** Returns whether an outcome is a 408 or a failure, other than that of an unknown exception, which is named after it. */
  public static boolean isOutage(Outcome outcome) {
    boolean isUnknown = outcome.result() == Result.FAILURE && !outcome.kind().equals("connect")
        && outcome.classes().contains(outcome.kind()) && outcome.classes().stream().noneMatch(OUTAGE_TYPES.asMatchPredicate());
    return outcome.isFailure() && !isUnknown || outcome.kind().equals("http_408");
  }

  private static Attribution ofCauses(Throwable error, List<String> listed, int depth) {
    List<Throwable> causes = Classifier.causes(error).toList();
    Attribution found = causes.stream().map(cause -> ofCause(cause, listed)).filter(each -> each != UNKNOWN).findFirst()
        .orElseGet(() -> isListed(causes.stream().flatMap(Attribution::namesOf), listed) ? ATTRIBUTED : UNKNOWN);
    // A retry may throw its first exception, and suppress the later ones.
    boolean suppressesOther = found == ATTRIBUTED && depth < DEPTH_MAX && Classifier.decided(error) == null
        && causes.stream().flatMap(cause -> Arrays.stream(cause.getSuppressed()))
            .filter(other -> !NOTES.matcher(other.getClass().getName()).lookingAt())
            .anyMatch(other -> ofCauses(other, listed, depth + 1) != ATTRIBUTED);
    return suppressesOther ? DENIAL : found;
  }

  private static Attribution ofCause(Throwable cause, List<String> listed) {
    Outcome decided = Classifier.decided(cause);
    if (decided != null && (!decided.isFailure() || isOutage(decided))) {
      return ofOutcome(decided);
    } else if (Reflection.isAny(cause, DENIALS)) {
      return isListed(namesOf(cause).limit(1), listed) ? ATTRIBUTED : DENIAL;
    }
    boolean isOutage = cause instanceof RejectedException || ErrorRules.codeOf(cause).equals("caller_left")
        || namesOf(cause).anyMatch(OUTAGE_TYPES.asMatchPredicate())
        || cause instanceof IOException && OUTAGE_TEXTS.matcher(String.valueOf(cause.getMessage())).lookingAt();
    // An ORM calls its own wrappers a misuse, and control flow says nothing.
    return isOutage ? ATTRIBUTED : Classifier.ofRemote(cause)
        .filter(outcome -> !outcome.kind().equals("misuse") && outcome.result() != Result.CANCELLED)
        .map(Attribution::ofOutcome).orElse(UNKNOWN);
  }

  private static Attribution ofOutcome(Outcome outcome) {
    boolean isIgnored = outcome.result() == Result.IGNORED && outcome != Marks.CALLERS_ACT && !outcome.kind().equals("http_408");
    return isIgnored || outcome.result() == Result.SUCCESS ? DENIAL : ATTRIBUTED;
  }

  private static Stream<String> namesOf(Throwable error) {
    return Stream.<Class<?>>iterate(error.getClass(), type -> type != Object.class, Class::getSuperclass)
        .map(Class::getSimpleName);
  }

  private static boolean isListed(Stream<String> types, List<String> listed) {
    List<String> names = types.filter(name -> !name.isEmpty())
        .map(name -> name.toLowerCase(Locale.ROOT).replaceAll("[_$]|(?<=.)(error|exception)$", "")).toList();
    return names.stream().anyMatch(listed::contains) && names.stream().noneMatch(name -> listed.contains("!" + name));
  }
}
