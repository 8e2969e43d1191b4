package breakerd.internal.base;

import java.util.concurrent.TimeUnit;

/** A line from the agent. */
public record Line(String... fields) {
  public static final Line NONE = new Line();

  private static final long POOL_WAIT_MICROS = 50_000;

  public String text(int index) {
    return index < fields.length ? fields[index] : "";
  }

  public long number(int index) {
    return text(index).isEmpty() ? 0 : Long.parseLong(text(index));
  }

  public double share(int index) {
    return (double) number(index) / Wire.ALL_CALLS;
  }

  /** Returns whether the agent holds the call, which has to ask again. */
  public boolean isPoolWait() {
    return text(0).equals("rejected") && text(4).equals("pool_wait");
  }

  public long poolWaitNanos() {
    return TimeUnit.MICROSECONDS.toNanos(text(6).isEmpty() ? POOL_WAIT_MICROS : number(6));
  }
}
