package breakerd;

import java.util.HashMap;
import java.util.Map;

/** Counts the waiting calls of one service by their request scopes. */
final class WaitingRequests {
  int scoped;

  /** The calls whose request has several. */
  int parallel;

  private final Map<RequestHistory, Integer> calls = new HashMap<>();

  /** Ignores a call without a request. */
  void count(RequestHistory request, int change) {
    if (request != null && change != 0) {
      int after = calls.merge(request, change, Integer::sum);
      int before = after - change;
      calls.remove(request, 0);
      scoped += change;
      parallel += (after > 1 ? after : 0) - (before > 1 ? before : 0);
    }
  }
}
