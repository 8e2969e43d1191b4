package breakerd;

import breakerd.Protocol.Rejection;
import java.util.Set;

/** What may reject a call. */
enum Gate {
  /** The breaker, overrides, drills and limits. */
  BREAKER,
  /** Only this process's limits. The agent does not get the outcome. */
  UNREPORTED,
  /** Overrides, drills and limits. */
  LIFTED,
  /** Only a forced-open breaker, because an outer guard's permit covers the call. */
  HONOURED;

  private static final Set<String> LIMITS = Set.of("max_concurrent", "pool_full", "pool_wait", "calls_overdue", "drill");

  boolean passesTrips() {
    return this == LIFTED || this == HONOURED;
  }

  boolean waives(Rejection rejection) {
    return !rejection.state().equals("forced_open") && (this == HONOURED || this == LIFTED && !LIMITS.contains(rejection.code()));
  }
}
