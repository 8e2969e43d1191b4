package breakerd;

/** A finished call. */
record Ended(Outcome outcome, long tookNanos) {
  static final Ended UNUSED = new Ended(Outcome.CANCELLED, 0);
  static final Ended UNTIMED_SUCCESS = new Ended(Outcome.SUCCESS, 0);

  /** The loser of two attempts, whose grant must not count the winner again. Only its identity tells it from an unused one. */
  static final Ended LOST = new Ended(Outcome.CANCELLED, 0);
}
