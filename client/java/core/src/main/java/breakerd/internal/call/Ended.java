package breakerd.internal.call;

import breakerd.Outcome;

/** A finished call. */
public record Ended(Outcome outcome, long tookNanos) {
  public static final Ended UNUSED = new Ended(Outcome.CANCELLED, 0);
  public static final Ended UNTIMED_SUCCESS = new Ended(Outcome.SUCCESS, 0);

  /** The loser of two attempts, whose grant must not count the winner again. Only its identity tells it from an unused one. */
  public static final Ended LOST = new Ended(Outcome.CANCELLED, 0);
}
