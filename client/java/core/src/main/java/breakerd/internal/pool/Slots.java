package breakerd.internal.pool;

import java.util.concurrent.atomic.AtomicLongArray;

/** Counts a few calls of a pool without its lock, at the cost of one uncontended atomic operation. Each slot holds an id. */
public final class Slots {
  public static final int NONE = -1;
  public static final int COUNT_MAX = 16;

  /** Each slot has its own cache line, apart from that of the array's length. */
  public static final int STRIDE = 8;

  public final int count;

  private final AtomicLongArray ids;

  public Slots(int most) {
    count = Integer.highestOneBit(Math.min(most, COUNT_MAX));
    ids = new AtomicLongArray((count + 1) * STRIDE);
  }

  /** Returns this thread's slot, or {@link #NONE} if it is taken. */
  public int take(long id) {
    int slot = (1 + ((int) Thread.currentThread().threadId() & count - 1)) * STRIDE;
    return count > 0 && ids.compareAndSet(slot, 0, id) ? slot : NONE;
  }

  public void free(int slot) {
    ids.setRelease(slot, 0);
  }

  public int taken() {
    return count - takenBy(0);
  }

  /** Returns the id of a name, whose upper half is that of its service. */
  public static long id(int service, int name) {
    return (long) service << Integer.SIZE | Integer.toUnsignedLong(name);
  }

  public int takenBy(long id) {
    return matching(id, 0);
  }

  public int takenByService(int service) {
    return matching(service, Integer.SIZE);
  }

  private int matching(long id, int shift) {
    int found = 0;
    for (int slot = STRIDE; slot < ids.length(); slot += STRIDE) {
      found += ids.get(slot) >> shift == id ? 1 : 0;
    }
    return found;
  }
}
