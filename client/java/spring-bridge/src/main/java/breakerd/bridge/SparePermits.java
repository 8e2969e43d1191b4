package breakerd.bridge;

import breakerd.Outcome;
import breakerd.Permit;
import breakerd.State;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Decides a call on an event loop, where resilience4j's interface can neither wait for a permit nor defer the call.
 *
 * <p>Normally the call starts at once, and its permit follows. After a rejection, a call needs the permit that an earlier call
 * has requested, and leaves its own for a later one. Each call makes one request, so the agent sees the real demand.
 */
final class SparePermits {
  /** How long a rejection and a spare permit last. They are equal, so that a caller of any rate gets to probe. */
  private static final long WAIT_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** Each one occupies a slot of the agent's limit. */
  private static final int SPARES_MAX = 16;

  private final Queue<Ticket> spares = new ConcurrentLinkedQueue<>();

  /** Closing the breaker replaces this reference, so that the late rejection of an earlier call limits no later one. */
  private volatile AtomicReference<Rejection> last = new AtomicReference<>();

  /** The last call that started before its answer. */
  private volatile Ticket started = Ticket.NONE;

  private record Rejection(Ticket ticket, long at) {}

  /** Returns the ticket that decides the call which has requested this one. */
  Ticket exchange(Ticket requested, State state) {
    if (requested.permit().isPresent()) {
      return requested;
    }
    AtomicReference<Rejection> sinceClosing = last;
    Rejection recent = sinceClosing.get();
    requested.answer().exceptionally(rejected -> {
      sinceClosing.set(new Rejection(requested, System.nanoTime()));
      return null;
    });
    if (requested.rejection().filter(rejected -> rejected.state().equals("forced_open")).isPresent()) {
      return requested;
    }
    boolean isProbing = (state == State.OPEN || state == State.HALF_OPEN) && !started.isAnswered();
    boolean isLimited = recent != null && (isProbing || System.nanoTime() - recent.at() < WAIT_NANOS);
    Ticket spare = spares.poll();
    if (spare == null && (!isLimited || requested.isAnswered())) {
      started = requested.isAnswered() ? started : requested;
      return requested;
    }
    if (isLimited) {
      requested.answer().thenAccept(permit -> keep(requested, permit));
    } else {
      requested.report(Outcome.CANCELLED);
    }
    if (spare == null) {
      return recent.ticket();
    }
    spare.permit().ifPresent(permit -> permit.producing(false));
    return spare;
  }

  void forgetRejection() {
    last = new AtomicReference<>();
  }

  private void keep(Ticket ticket, Permit permit) {
    if (spares.size() >= SPARES_MAX) {
      permit.report(Outcome.CANCELLED);
      return;
    }
    // The wait for a call is not the service's latency.
    permit.producing(true);
    spares.add(ticket);
    CompletableFuture.delayedExecutor(WAIT_NANOS, TimeUnit.NANOSECONDS, Runnable::run).execute(() -> {
      if (spares.remove(ticket)) {
        permit.report(Outcome.CANCELLED);
      }
    });
  }
}
