package breakerd.internal.pool;

/** Estimates whether the waiting calls without a scope are a fan-out: a port of client/src/reserve/queue.rs. */
final class ReserveQueue {
  private static final long BURST_MIN = 20_000_000;
  private static final int QUIET_GAPS = 20;
  private static final int GAPS_PER_CALL = 3;

  final long since;

  // The most calls, with those in flight, and when that number settles. Both are zero until they exceed the workers.
  int peak;
  long settlesAt;

  private long gapMin;

  ReserveQueue(long now) {
    since = now;
  }

  void follow(long now, Usage usage) {
    int waiting = usage.unscopedWaiting();
    int width = usage.own() + waiting;
    if (waiting > 0 && width >= usage.workers() && width > peak) {
      long gap = (Math.max(now - since, 0) + BURST_MIN) / waiting;
      long quietAt = now + gap * QUIET_GAPS;
      gapMin = peak > 0 ? Math.min(gapMin, gap) : gap;
      settlesAt = peak > 0 ? Math.min(quietAt, settlesAt + gapMin * GAPS_PER_CALL * (width - peak)) : quietAt;
      peak = width;
    }
  }

  /** A queue also stops growing once its calls are allowed or rejected, so some must still wait. */
  boolean hasSettled(long now, Usage usage, long patience) {
    return peak > 0 && usage.unscopedWaiting() > 0 && settlesAt <= Math.min(now, since + patience);
  }
}
