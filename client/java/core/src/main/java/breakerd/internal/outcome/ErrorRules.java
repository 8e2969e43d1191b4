package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.internal.base.Reflection;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

/** Looks up codes and types in {@link ErrorTable}. */
final class ErrorRules {
  private static final Map<String, ErrorTable.Rule> RULES = new HashMap<>();
  private static final Map<String, String> CODES = new HashMap<>();

  static {
    ErrorTable.RULES.forEach(rule -> rule.codes().forEach(code -> RULES.put(code, rule)));
    ErrorTable.TYPES.forEach((code, types) -> types.forEach(type -> CODES.put(type, code)));
  }

  private ErrorRules() {}

  static boolean has(String code) {
    return RULES.containsKey(code);
  }

  /** Returns the outcome of a code, or else that of its SQLSTATE's class. A code without a rule is ignored. */
  static Outcome of(String code) {
    ErrorTable.Rule rule = RULES.get(has(code) || !code.startsWith("sql_") ? code : code.substring(0, "sql_00".length()));
    if (rule == null) {
      return Outcome.of(Outcome.Result.IGNORED, code);
    }
    String kind = switch (rule.result()) {
      case TIMEOUT, ABANDONED, CANCELLED -> rule.kind();
      default -> rule.kind().isEmpty() ? code : rule.kind();
    };
    return new Outcome(rule.result(), kind, false, null, rule.aliases());
  }

  /** Returns the code of the exception's nearest type in the table, or an empty string. */
  static String codeOf(Throwable error) {
    return Reflection.types(error.getClass()).stream().map(CODES::get).filter(Objects::nonNull).findFirst().orElse("");
  }

  static Optional<Outcome> ofType(Throwable error) {
    return Optional.of(codeOf(error)).filter(ErrorRules::has).map(ErrorRules::of);
  }
}
