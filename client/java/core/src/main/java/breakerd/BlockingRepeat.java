package breakerd;

import breakerd.RepeatableCall.Second;
import breakerd.internal.base.Threads;
import breakerd.internal.outcome.Classifier;

/** Runs a repeatable call on its caller's thread. It repeats only after a failure that is no timeout. */
final class BlockingRepeat<T, E extends Throwable> {
  private final RepeatableCall call;
  private final InstanceCall<T, E> function;

  /** The second attempt's success, whose value may be null. */
  private record Saved<T>(T value) {}

  BlockingRepeat(RepeatableCall call, InstanceCall<T, E> function) {
    this.call = call;
    this.function = function;
  }

  T run() throws E {
    T value;
    try {
      value = call.service.with(call.first.choice).execute(() -> function.run(call.first.begin(EnclosingGuards.innermost())));
    } catch (Throwable error) {
      Saved<T> saved = repeatAfter(null, error);
      if (saved == null) {
        throw error;
      }
      return saved.value();
    }
    T returned = null;
    try {
      Saved<T> saved = repeatAfter(value, null);
      returned = saved == null ? value : saved.value();
      return returned;
    } finally {
      RepeatableCall.discard(value, returned);
    }
  }

  /** Returns null if the first attempt's result stands. */
  private Saved<T> repeatAfter(T firstValue, Throwable firstError) throws E {
    if (call.first.isFinal(firstValue, firstError) || call.first.hasTimedOut() || Thread.currentThread().isInterrupted()) {
      return null;
    }
    Second second = call.requestSecond(false, true).join();
    if (second == null) {
      return null;
    }
    Threads.sleep(second.permit().waitNanos);
    if (Thread.currentThread().isInterrupted()) {
      call.withdraw(second);
      return null;
    }
    Saved<T> saved = null;
    try {
      T value = call.service.runWith(second.permit(), () -> function.run(call.begin(second)));
      if (second.attempt().hasSucceeded()) {
        saved = new Saved<>(value);
      } else {
        RepeatableCall.discard(value, firstValue);
      }
    } catch (Throwable error) {
      // These concern the thread, so the first attempt's failure must not hide them.
      if (error instanceof Error || Classifier.isInterrupt(error)) {
        throw error;
      }
    } finally {
      call.end(second, saved != null);
    }
    return saved;
  }
}
