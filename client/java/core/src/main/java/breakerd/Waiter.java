package breakerd;

import breakerd.internal.base.Futures;
import breakerd.internal.call.Ended;
import breakerd.internal.pool.Reserve;
import java.time.Duration;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** A call that may wait for its permit. */
final class Waiter {
  private static final long WAIT_MAX_NANOS = TimeUnit.DAYS.toNanos(365);

  final Service service;
  final Permit permit;

  /** The call whose worker it runs on, or null. */
  final Grant enclosing;

  final boolean isBlocking;

  /** Whether its caller blocks, although it may do so outside {@link #await}. */
  boolean holdsThread;

  /** Cancelling it ends the wait. */
  final CompletableFuture<Grant> result = new CompletableFuture<>();

  /** Completes once the caller has taken the result. */
  final CompletableFuture<Void> resumed = new CompletableFuture<>();

  Pool pool;

  /** Whether it continues its request, and so makes its first attempt ahead of the queue. */
  boolean isContinuing;

  /** Whether it has arrived while even calls without a wait have to wait. */
  boolean meetsPause;

  // Null until the call joins a queue.
  Worker worker;
  Future<?> expiry;

  private final long arrived = System.nanoTime();

  /** An interruption of the wait, for methods that cannot throw a checked exception. */
  static final class Interrupted extends CancellationException {
    private static final long serialVersionUID = 1L;

    Interrupted(String service) {
      super("the thread was interrupted while it waited for a permit of " + service);
    }

    InterruptedException checked() {
      Thread.interrupted();
      return new InterruptedException(getMessage());
    }
  }

  Waiter(Service service, Permit permit, Grant enclosing, boolean isBlocking) {
    this.service = service;
    this.permit = permit;
    this.enclosing = enclosing;
    this.isBlocking = isBlocking;
    holdsThread = isBlocking;
  }

  /** Validates the option. Null is no wait. */
  static long nanosOf(Duration wait) {
    if (wait != null && wait.isNegative()) {
      throw new IllegalArgumentException("the wait must not be negative, but is " + wait);
    }
    return wait == null ? 0 : Math.min(TimeUnit.NANOSECONDS.convert(wait), WAIT_MAX_NANOS);
  }

  long waitMicros() {
    return (service.maxWaitNanos + 999) / 1000;
  }

  long remainingNanos() {
    return Math.max(service.maxWaitNanos, meetsPause ? Reserve.PATIENCE_MIN : 0) - (System.nanoTime() - arrived);
  }

  boolean givesUp(Attempt.Refused refused) {
    return refused.isHang() && !service.isJob();
  }

  Grant await() {
    try {
      return result.get();
    } catch (InterruptedException interrupted) {
      result.cancel(false);
      result.thenAccept(grant -> grant.settle(Ended.UNUSED));
      Thread.currentThread().interrupt();
      throw new Interrupted(service.name);
    } catch (ExecutionException failed) {
      // The copy has the caller's stack trace.
      throw failed.getCause() instanceof RejectedException rejected ? rejected.after(0) : new IllegalStateException(failed);
    } finally {
      resumed.complete(null);
    }
  }

  /** Passes on a grant or an error, without running the application's code on this thread. */
  void finish(Grant grant, Throwable error) {
    if (isBlocking) {
      complete(grant, error);
    } else {
      Link.CONTINUATIONS.execute(() -> {
        complete(grant, error);
        resumed.complete(null);
      });
    }
  }

  private void complete(Grant grant, Throwable error) {
    if (!Futures.complete(result, grant, error) && grant != null) {
      grant.settle(Ended.UNUSED);
    }
  }
}
