package breakerd;

/** The state of a service's breaker. */
public enum State {
  CLOSED,
  OPEN,
  HALF_OPEN,
  RAMPING,
  FORCED_OPEN,
  DISABLED,
  METRICS_ONLY,
  /** Neither the agent nor a local breaker provides a state. */
  UNKNOWN;

  static State named(String word) {
    for (State state : values()) {
      if (state.name().equalsIgnoreCase(word)) {
        return state;
      }
    }
    return UNKNOWN;
  }
}
