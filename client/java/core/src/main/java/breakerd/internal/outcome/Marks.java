package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.Outcome.Result;

/** Outcomes that are equal to a constant of {@link Outcome}, but whose identity says more. */
public final class Marks {
  /** Ignored because of the caller's own connection or stream. Only its identity tells it from an answer. */
  public static final Outcome CALLERS_ACT = Outcome.of(Result.IGNORED, "");

  /** Abandoned at the caller's own deadline, so the fallback runs. Only its identity tells it from a cancellation. */
  public static final Outcome GAVE_UP = Outcome.of(Result.ABANDONED, "");

  private Marks() {}
}
