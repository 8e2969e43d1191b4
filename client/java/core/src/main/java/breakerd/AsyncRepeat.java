package breakerd;

import breakerd.RepeatableCall.Second;
import breakerd.internal.base.Futures;
import breakerd.internal.base.Threads;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** Runs a repeatable call whose attempts may overlap. The application's code never runs under its lock. */
final class AsyncRepeat<T> {
  private final RepeatableCall call;
  private final Function<String, ? extends CompletionStage<T>> function;

  /** Runs a task on a thread of the library, with the caller's guards, request and class loader. */
  private final Executor asCaller;

  /** Completes with the value that the caller gets, or with null. Any other value of an attempt is then closed. */
  private final CompletableFuture<T> returned = new CompletableFuture<>();

  /** Stands in for the second attempt's future, because the call may end before the function has returned that. */
  private final CompletableFuture<T> secondResult = new CompletableFuture<>();

  private CompletableFuture<T> firstResult;
  private CompletableFuture<T> result;

  /** Null unless the first attempt has failed and may be repeated. */
  private Ending<T> firstFailure;

  /** Null until it begins. */
  private Second second;

  private Future<?> timer;
  private long lateNanos;
  private boolean isAsking;
  private boolean hasSecondFailed;
  private boolean hasEnded;

  private enum Source { FIRST, SECOND, CALLER }

  private record Ending<T>(Source source, T value, Throwable error) {}

  AsyncRepeat(RepeatableCall call, Function<String, ? extends CompletionStage<T>> function) {
    this.call = call;
    this.function = function;
    asCaller = EnclosingGuards.current().around(Threads.withCurrentClassLoader(Link.CONTINUATIONS));
  }

  CompletableFuture<T> start() {
    CompletableFuture<Void> begun = new CompletableFuture<>();
    call.first.choice.copyList();
    firstResult = call.service.startOnce(call.first.choice, () -> {
      String entry = call.first.begin(EnclosingGuards.innermost());
      begun.complete(null);
      return apply(entry);
    });
    result = Futures.like(firstResult);
    result.whenComplete((value, error) -> finish(new Ending<>(Source.CALLER, value, error)));
    firstResult.whenComplete(this::endFirst);
    // A trial is never late, or a repaired instance that is slower than its backup could not recover.
    begun.thenRun(() -> askAt(call.first.choice.isTrial ? 0 : call.lateness.lateNanos()));
    return result;
  }

  private CompletionStage<T> apply(String entry) {
    CompletionStage<T> stage = Futures.start(() -> function.apply(entry));
    stage.thenAccept(value -> returned.thenAccept(kept -> RepeatableCall.discard(value, kept)));
    return stage;
  }

  /** Sets the age of the first attempt at which to ask for a second. Zero is never. */
  private synchronized void askAt(long nanos) {
    lateNanos = nanos;
    if (nanos > 0 && !hasEnded && firstFailure == null) {
      timer = Threads.SCHEDULER.schedule(
          () -> asCaller.execute(this::ask), nanos - call.first.elapsedNanos(), TimeUnit.NANOSECONDS);
    }
  }

  private void endFirst(T value, Throwable error) {
    Ending<T> ending = new Ending<>(Source.FIRST, value, error);
    boolean isFinal = call.first.isFinal(value, Futures.unwrap(error));
    synchronized (this) {
      isFinal |= hasSecondFailed;
      firstFailure = isFinal ? null : ending;
    }
    if (isFinal) {
      finish(ending);
    } else {
      asCaller.execute(this::ask);
    }
  }

  private void ask() {
    boolean isLate;
    synchronized (this) {
      if (hasEnded || result.isDone() || isAsking || second != null) {
        return;
      }
      isAsking = true;
      isLate = firstFailure == null;
    }
    Futures.start(() -> call.requestSecond(isLate, false)).whenCompleteAsync((granted, error) -> {
      if (granted == null) {
        continueWithoutSecond(isLate);
      } else {
        startSecond(granted);
      }
    }, asCaller);
  }

  private void continueWithoutSecond(boolean wasLate) {
    Ending<T> failure;
    synchronized (this) {
      // A request after the failure is the last one.
      isAsking = !wasLate;
      failure = firstFailure;
      askAt(2 * lateNanos);
    }
    if (!wasLate) {
      finish(failure);
    } else if (failure != null) {
      ask();
    }
  }

  private void startSecond(Second granted) {
    boolean isNeeded;
    String entry;
    synchronized (this) {
      isNeeded = !hasEnded && !result.isDone();
      second = isNeeded ? granted : null;
      entry = isNeeded ? call.begin(granted) : null;
    }
    if (!isNeeded) {
      call.withdraw(granted);
      return;
    }
    CompletableFuture<T> started = call.service.start(granted.permit(), () -> apply(entry));
    secondResult.whenComplete((value, error) -> {
      if (!started.isDone()) {
        Futures.passBack(started, value, error);
      }
    });
    started.whenComplete(this::endSecond);
  }

  private void endSecond(T value, Throwable error) {
    Ending<T> ending;
    synchronized (this) {
      hasSecondFailed = error != null || !second.attempt().hasSucceeded();
      ending = hasSecondFailed ? firstFailure : new Ending<>(Source.SECOND, value, null);
    }
    if (ending != null) {
      finish(ending);
    }
  }

  /** Ends both attempts before the caller continues, so that an enclosing guard and {@code flush} find them reported. */
  private void finish(Ending<T> ending) {
    boolean hasFirstFailed;
    synchronized (this) {
      if (hasEnded) {
        return;
      }
      hasEnded = true;
      hasFirstFailed = firstFailure != null;
      if (timer != null) {
        timer.cancel(false);
      }
    }
    try {
      if (second != null) {
        stopOther(ending, hasFirstFailed);
        call.end(second, ending.source() == Source.SECOND && !result.isDone());
      }
      if (ending.source() == Source.CALLER && !firstResult.isDone()) {
        Futures.passBack(firstResult, ending.value(), ending.error());
      }
    } finally {
      returned.complete(ending.value());
      if (!Futures.complete(result, ending.value(), ending.error())) {
        result.whenComplete((kept, error) -> RepeatableCall.discard(ending.value(), kept));
      }
    }
  }

  private void stopOther(Ending<T> ending, boolean hasFirstFailed) {
    if (ending.source() == Source.SECOND) {
      call.first.lose();
      firstResult.cancel(true);
    } else if (ending.source() == Source.CALLER && hasFirstFailed) {
      // The caller has waited only for this attempt, so it counts like any call that is given up.
      Futures.complete(secondResult, ending.value(), ending.error());
    } else {
      second.attempt().lose();
      secondResult.cancel(true);
    }
  }
}
