package breakerd.internal.call;

/** What may reject a call. */
public enum Gate {
  /** The breaker, overrides, drills and limits. */
  BREAKER,
  /** Only this process's limits. The agent does not get the outcome. */
  UNREPORTED,
  /** Overrides, drills and limits. */
  LIFTED,
  /** Only a forced-open breaker, because an outer guard's permit covers the call. */
  HONOURED;

  public boolean passesTrips() {
    return this == LIFTED || this == HONOURED;
  }
}
