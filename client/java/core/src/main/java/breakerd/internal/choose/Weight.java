package breakerd.internal.choose;

/** An instance's weight from 0 to 1, whether an ordered list leaves it, and whether its calls need its own breaker. */
public record Weight(double value, boolean isFailing, boolean isGuarded) {
  public static final Weight FULL = new Weight(1, false, false);
  public static final Weight GUARDED = new Weight(1, false, true);
  public static final Weight REJECTING = new Weight(0, false, true);

  /** So small that an instance gets calls only if no other is usable. */
  private static final double LAST_RESORT = 1e-15;

  Weight asLastResort() {
    return new Weight(Math.min(value, LAST_RESORT), true, isGuarded);
  }
}
