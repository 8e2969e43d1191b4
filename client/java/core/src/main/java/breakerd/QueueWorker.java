package breakerd;

import breakerd.internal.outcome.Classifier;
import java.time.Duration;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Makes a guarded call for each item of a queue, in order, on a thread that must also poll a message broker. It is not safe for
 * concurrent use. It repeats failed calls, so they must be reads, or writes with an idempotency key.
 *
 * <p>A breaker cannot tell a bad item from an outage, because repeating a bad item also trips it. So the worker follows each
 * failure with a check: a harmless call that succeeds whenever the call for a good item would. A failure uses one of the item's
 * attempts only if the checks before and after it both succeed, and a failed check restores all attempts. The worker treats any
 * exception or unsuccessful status as a failure, even one that the breaker ignores, because expired credentials or a read-only
 * database make good items fail too.
 *
 * <p>Rejected and throttled calls are repeated without limit. Retries pause for up to a second, or follow a {@code Retry-After}
 * of up to five minutes.
 */
public final class QueueWorker<T> {
  private static final long TURN_NANOS = TimeUnit.SECONDS.toNanos(1);
  private static final long PAUSE_MAX_NANOS = TimeUnit.MINUTES.toNanos(5);

  /** Long enough for the agent to pace the calls as a job. */
  private static final Duration WAIT = Duration.ofSeconds(4);

  private final Service service;
  private final Retries retries;
  private final int attempts;
  private final Handler<T> handler;
  private final Callable<?> check;
  private final DeadLetters<T> deadLetters;

  /** Null between two items. */
  private Delivery current;

  /** The call for one item. */
  @FunctionalInterface
  public interface Handler<T> {
    /** Returns a result for the service to classify, such as an HTTP response, or null. */
    Object handle(T item) throws Exception;
  }

  /** The destination of items that have used all their attempts. */
  @FunctionalInterface
  public interface DeadLetters<T> {
    /**
     * Stores the item, and returns only once it is stored. {@code errorOrResult} is the exception or result of the item's last
     * call.
     */
    void store(T item, Object errorOrResult) throws Exception;
  }

  private enum Verdict { SUCCEEDED, FAILED, POSTPONED }

  private record Reply(Verdict verdict, Object errorOrResult) {}

  /**
   * Creates a worker that guards the handler and the check with this service. It replaces the service's wait with its own.
   *
   * @throws IllegalArgumentException unless there is at least one attempt
   */
  public QueueWorker(Service service, int attempts, Handler<T> handler, Callable<?> check, DeadLetters<T> deadLetters) {
    if (attempts < 1) {
      throw new IllegalArgumentException("expected at least one attempt, not " + attempts);
    }
    this.service = service.withWait(WAIT);
    this.attempts = attempts;
    this.handler = Objects.requireNonNull(handler);
    this.check = Objects.requireNonNull(check);
    this.deadLetters = Objects.requireNonNull(deadLetters);
    retries = this.service.retries(Duration.ofMillis(100), Duration.ofSeconds(1));
  }

  /**
   * Processes the queue for one turn, which lasts about a second, and at most five seconds plus the duration of one call. It
   * removes each item that has succeeded or become a dead letter, and passes it to {@code finished}. The caller may change the
   * queue between two turns. An item's attempts are remembered for as long as the same object is at the head of the queue.
   *
   * @throws Exception if the thread is interrupted, or a dead letter cannot be stored. The item then stays in the queue.
   */
  public void runTurn(Queue<T> queue, Consumer<? super T> finished) throws Exception {
    long end = System.nanoTime() + TURN_NANOS;
    for (long now = System.nanoTime(); end - now > 0 && !queue.isEmpty(); now = System.nanoTime()) {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      if (current == null || current.item != queue.peek()) {
        current = new Delivery(queue.peek(), now);
      }
      if (current.due - now > 0) {
        TimeUnit.NANOSECONDS.sleep(Math.min(current.due - now, end - now));
      } else if (current.advance()) {
        current = null;
        finished.accept(queue.remove());
      }
    }
  }

  private Reply send(Callable<?> call) throws InterruptedException {
    try {
      Object result = service.call(call);
      return new Reply(switch (service.outcomeOf(result).result()) {
        case SUCCESS -> Verdict.SUCCEEDED;
        case THROTTLED -> Verdict.POSTPONED;
        default -> Verdict.FAILED;
      }, result);
    } catch (InterruptedException interrupted) {
      throw interrupted;
    } catch (Exception error) {
      boolean isPostponed = Classifier.isRejection(error) || Outcome.ofException(error).result() == Outcome.Result.THROTTLED;
      return new Reply(isPostponed ? Verdict.POSTPONED : Verdict.FAILED, error);
    }
  }

  /** The progress of one item. */
  private final class Delivery {
    final T item;
    long due;
    private int pauses;
    private int checksPassed;
    private boolean needsCheck;
    private Reply latest;

    Delivery(T item, long due) {
      this.item = item;
      this.due = due;
    }

    /** Makes one call, and returns whether the item is finished. */
    boolean advance() throws Exception {
      if (checksPassed > attempts) {
        deadLetters.store(item, latest.errorOrResult());
        return true;
      }
      if (needsCheck) {
        runCheck();
        return false;
      }
      latest = send(() -> handler.handle(item));
      needsCheck = latest.verdict() == Verdict.FAILED;
      if (latest.verdict() == Verdict.POSTPONED) {
        pauseAfter(latest);
      }
      return latest.verdict() == Verdict.SUCCEEDED;
    }

    private void runCheck() throws InterruptedException {
      Reply reply = send(check);
      needsCheck = reply.verdict() == Verdict.POSTPONED;
      if (!needsCheck) {
        checksPassed = reply.verdict() == Verdict.SUCCEEDED ? checksPassed + 1 : 0;
      }
      if (checksPassed <= attempts) {
        pauseAfter(needsCheck ? reply : latest);
      }
    }

    private void pauseAfter(Reply reply) {
      Duration pause = retries.waitBefore(++pauses, reply.errorOrResult());
      due = System.nanoTime() + Math.min(TimeUnit.NANOSECONDS.convert(pause), PAUSE_MAX_NANOS);
    }
  }
}
