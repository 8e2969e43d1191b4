package breakerd;

import breakerd.internal.call.Ended;
import java.lang.ref.PhantomReference;
import java.lang.ref.ReferenceQueue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReferenceArray;

/** Cancels the call of a permit that has become unreachable without a report. Clients share the watches, as they do pools. */
final class PermitWatch extends PhantomReference<Permit> {
  private static final ReferenceQueue<Permit> DROPPED = new ReferenceQueue<>();
  private static final Set<PermitWatch> ALL = ConcurrentHashMap.newKeySet();
  private static final int SLOTS = 256;

  /** Each slot has its own cache line. */
  private static final int STRIDE = 16;

  /** Each thread's latest permit. A watch costs more than a call, so only a permit that leaves here unreported gets one. */
  private static final AtomicReferenceArray<Permit> LATEST = new AtomicReferenceArray<>((SLOTS + 1) * STRIDE);

  /** What the permit holds now, or null. */
  volatile Grant grant;

  /** The slot that the permit keeps, or null. */
  volatile HeldSlot slot;

  /** Null unless the permit borrows its grant. */
  private final Permit lender;

  PermitWatch(Permit permit, Grant grant, HeldSlot slot, Permit lender) {
    super(permit, DROPPED);
    this.grant = grant;
    this.slot = slot;
    this.lender = lender;
    ALL.add(this);
  }

  /** Notes a permit that the application has to report. */
  static void add(Permit permit) {
    replace((int) Thread.currentThread().threadId() & SLOTS - 1, permit);
  }

  /** Each connection's thread calls this at least once a second. */
  static void sweep() {
    for (int slot = 0; slot < SLOTS; slot++) {
      replace(slot, null);
    }
    while (DROPPED.poll() instanceof PermitWatch watch) {
      if (ALL.remove(watch)) {
        watch.cancel();
      }
    }
  }

  private void cancel() {
    if (slot != null) {
      slot.release();
    }
    if ((lender == null || !lender.reclaim(grant)) && grant != null) {
      grant.settle(Ended.UNUSED);
    }
  }

  void stop() {
    ALL.remove(this);
    clear();
  }

  private static void replace(int slot, Permit permit) {
    Permit earlier = LATEST.getAndSet((slot + 1) * STRIDE, permit);
    if (earlier != null) {
      earlier.watchForDrop();
    }
  }
}
