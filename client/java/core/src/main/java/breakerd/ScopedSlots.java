package breakerd;

import breakerd.internal.pool.Slots;
import java.util.concurrent.atomic.AtomicReferenceArray;
import java.util.function.Consumer;

/**
 * Shows which calls in a pool's {@link Slots} have a request scope. The pool claims them only when it needs counts of requests,
 * so most of them end without its lock.
 */
final class ScopedSlots {
  /** A reference may have half the size of a slot's id, and needs its own cache line too. */
  private static final int SPREAD = 2;

  private final AtomicReferenceArray<Worker> calls;

  /** Saves the search in a program without scopes. */
  private volatile boolean isUsed;

  ScopedSlots(Slots slots) {
    calls = new AtomicReferenceArray<>((slots.count + 1) * Slots.STRIDE * SPREAD);
  }

  void show(Worker worker) {
    if (!isUsed) {
      isUsed = true;
    }
    calls.setRelease(worker.slot * SPREAD, worker);
  }

  /** Returns false if the call has been claimed. Exactly one caller gets true, and must free the slot. */
  boolean withdraw(Worker worker) {
    int slot = worker.slot;
    return slot != Slots.NONE && calls.compareAndSet(slot * SPREAD, worker, null);
  }

  void claimAll(Consumer<Worker> claimed) {
    for (int index = 0; isUsed && index < calls.length(); index += Slots.STRIDE * SPREAD) {
      Worker worker = calls.get(index);
      if (worker != null && withdraw(worker)) {
        claimed.accept(worker);
      }
    }
  }
}
