package breakerd.internal.outcome;

import static breakerd.internal.base.Reflection.get;

import breakerd.Outcome;
import breakerd.internal.base.Reflection;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Classifies the errors of MongoDB's driver. Those of the network and of server selection have negative codes. */
final class MongoErrors {
  private static final Set<String> ERRORS = Set.of("com.mongodb.MongoException");
  private static final Set<String> TIMEOUTS = Set.of("com.mongodb.MongoTimeoutException");
  private static final Pattern POOL_WAIT = Pattern.compile("Timed out (after \\d+ \\w+ while )?waiting for a connection");

  private MongoErrors() {}

  static Optional<Outcome> of(Throwable error) {
    if (error instanceof IllegalArgumentException
        && (ClientErrors.isThrownIn(error, "com.mongodb.") || ClientErrors.isThrownIn(error, "org.bson."))) {
      return Optional.of(ErrorRules.of("misuse"));
    } else if (!Reflection.isAny(error, ERRORS)) {
      return Optional.empty();
    } else if (Reflection.isAny(error, TIMEOUTS) && POOL_WAIT.matcher(String.valueOf(error.getMessage())).lookingAt()) {
      return Optional.of(ClientErrors.POOL_TIMEOUT);
    }
    return Stream.of(get(error, "getWriteErrors"), get(error, "getWriteConcernError", "getWriteConcernErrors"), error)
        .flatMap(MongoErrors::elements).map(each -> get(each, "getCode"))
        .filter(code -> code instanceof Integer number && number > 0).findFirst().map(code -> ErrorRules.of("mongo_" + code));
  }

  private static Stream<?> elements(Object errors) {
    Object values = errors instanceof Map<?, ?> byIndex ? byIndex.values() : errors;
    return values instanceof Collection<?> all ? all.stream() : Stream.ofNullable(values);
  }
}
