package breakerd.internal.outcome;

import breakerd.Outcome;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;

/**
 * The outcomes of statuses that count only if a policy lists their number. Applications compare them with
 * {@link Outcome#IGNORED}, so they are equal to it, and only their identity tells the status.
 */
public final class IgnoredStatuses {
  private static final Map<Outcome, String> KINDS = new IdentityHashMap<>();
  private static final List<Outcome> HTTP = IntStream.range(400, 500).mapToObj(code -> add("", "http_" + code)).toList();
  private static final List<Outcome> GRPC = IntStream.rangeClosed(0, 16).mapToObj(code -> add("", "grpc_" + code)).toList();

  /** This one shows its kind, because it evicts no cached result. */
  public static final Outcome REQUEST_TIMEOUT = add("http_408", "http_408");

  private IgnoredStatuses() {}

  public static Outcome ofHttp(int status) {
    return at(HTTP, status - 400);
  }

  static Outcome ofGrpc(int code) {
    return at(GRPC, code);
  }

  /** Returns the kind that the agent gets. It is empty for any other outcome. */
  public static String kindOf(Outcome outcome) {
    return KINDS.getOrDefault(outcome, "");
  }

  private static Outcome at(List<Outcome> outcomes, int index) {
    return index >= 0 && index < outcomes.size() ? outcomes.get(index) : Outcome.IGNORED;
  }

  private static Outcome add(String shownKind, String reportedKind) {
    Outcome outcome = Outcome.of(Outcome.Result.IGNORED, shownKind);
    KINDS.put(outcome, reportedKind);
    return outcome;
  }
}
