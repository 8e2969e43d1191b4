package breakerd;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Something that the program calls. It is safe for concurrent use.
 *
 * <p>A fallback provides the result if a call is rejected or fails. Exceptions that do not count against the service,
 * such as a 404 or an interruption, are thrown as they are.
 */
public final class Service {
  final Agent agent;
  final String name;

  /** Saves the lookup by name while it has a decision. */
  volatile Tally tally;

  Service(Agent agent, String name) {
    this.agent = agent;
    this.name = name;
  }

  /** Makes a call and reports its outcome, or throws {@link RejectedException}. */
  public <T> T call(Callable<T> call) throws Exception {
    return execute(call::call);
  }

  /** Like {@link #call(Callable)}, with a fallback. */
  public <T> T call(Callable<T> call, Function<Throwable, ? extends T> fallback) throws Exception {
    return execute(call::call, fallback);
  }

  /** Like {@link #call(Callable)}, but throws only the checked exceptions of the call. */
  public <T, E extends Throwable> T execute(Action<T, E> call) throws E {
    Permit permit = acquire();
    try {
      T result = permit.run(call);
      permit.report(Classifier.ofValue(result));
      return result;
    } catch (Throwable error) {
      permit.report(Outcome.ofException(error));
      throw error;
    }
  }

  /** Like {@link #execute(Action)}, with a fallback. */
  public <T, E extends Throwable> T execute(Action<T, E> call, Function<Throwable, ? extends T> fallback) throws E {
    return recover(() -> execute(call), fallback);
  }

  /** Applies a fallback to code that guards its calls itself, such as a cache that must not store the fallback's result. */
  public <T, E extends Throwable> T recover(Action<T, E> guarded, Function<Throwable, ? extends T> fallback) throws E {
    try {
      return guarded.run();
    } catch (Throwable error) {
      if (!needsFallback(error)) {
        throw error;
      }
      boolean answered = false;
      try {
        T result = fallback.apply(error);
        answered = true;
        return result;
      } finally {
        fellBack(error, answered);
      }
    }
  }

  /**
   * Starts a call on this thread, and reports its outcome when it completes. The result fails with {@link
   * RejectedException}, or at the policy's timeout. Cancelling it cancels the call.
   */
  public <T> CompletableFuture<T> callAsync(Supplier<? extends CompletionStage<T>> call) {
    CompletableFuture<T> result = new CompletableFuture<>();
    Permit permit;
    try {
      permit = new Permit(this);
    } catch (RejectedException rejected) {
      after(rejected.waitNanos).execute(() -> result.completeExceptionally(rejected));
      return result;
    }
    permit.timeout().ifPresent(timeout -> failAfter(timeout, result));
    CompletionStage<T> started = start(() -> permit.run(call::get));
    started.whenCompleteAsync((value, error) -> {
      permit.report(error == null ? Classifier.ofValue(value) : Outcome.ofException(unwrap(error)));
      complete(result, value, error);
    }, after(permit.waitNanos));
    result.exceptionally(error -> {
      permit.report(Outcome.ofException(error));
      if (started instanceof Future<?> future) {
        future.cancel(true);
      }
      return null;
    });
    return result;
  }

  /** Like {@link #callAsync(Supplier)}, with a fallback. */
  public <T> CompletableFuture<T> callAsync(
      Supplier<? extends CompletionStage<T>> call, Function<Throwable, ? extends CompletionStage<T>> fallback) {
    return recoverAsync(callAsync(call), fallback);
  }

  /** Like {@link #recover}, for a result that completes later. */
  public <T> CompletableFuture<T> recoverAsync(
      CompletableFuture<T> guarded, Function<Throwable, ? extends CompletionStage<T>> fallback) {
    CompletableFuture<T> result = guarded.exceptionallyCompose(error -> needsFallback(unwrap(error))
        ? start(() -> fallback.apply(unwrap(error))).whenComplete((value, failed) -> fellBack(unwrap(error), failed == null))
        : guarded);
    result.whenComplete((value, error) -> guarded.cancel(true));
    return result;
  }

  /** Returns a permit for one call, or throws {@link RejectedException}. */
  public Permit acquire() {
    try {
      Permit permit = new Permit(this);
      sleep(permit.waitNanos);
      return permit;
    } catch (RejectedException rejected) {
      sleep(rejected.waitNanos);
      throw rejected;
    }
  }

  private static boolean needsFallback(Throwable error) {
    Outcome outcome = Outcome.ofException(error);
    return error instanceof Exception && (outcome.isFailure() || outcome.result() == Outcome.Result.CANCELLED);
  }

  private void fellBack(Throwable error, boolean answered) {
    if (!(error instanceof RejectedException rejected && rejected.code().equals("drill"))) {
      agent.fellBack(name, answered);
    }
  }

  private static <T> CompletionStage<T> start(Supplier<? extends CompletionStage<T>> call) {
    try {
      CompletionStage<T> stage = call.get();
      return stage == null ? CompletableFuture.completedFuture(null) : stage;
    } catch (Throwable error) {
      return CompletableFuture.failedFuture(error);
    }
  }

  /** Unlike {@code orTimeout}, it does not run the caller's continuations on the JVM's only timer thread. */
  private static void failAfter(Duration timeout, CompletableFuture<?> result) {
    CompletableFuture<Boolean> timer = new CompletableFuture<Boolean>().orTimeout(timeout.toNanos(), TimeUnit.NANOSECONDS);
    timer.exceptionallyAsync(result::completeExceptionally);
    result.whenComplete((value, error) -> timer.complete(false));
  }

  private static <T> boolean complete(CompletableFuture<T> future, T value, Throwable error) {
    return error == null ? future.complete(value) : future.completeExceptionally(unwrap(error));
  }

  private static Throwable unwrap(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
  }

  private static Executor after(long nanos) {
    return nanos == 0 ? Runnable::run : CompletableFuture.delayedExecutor(nanos, TimeUnit.NANOSECONDS);
  }

  static void sleep(long nanos) {
    try {
      TimeUnit.NANOSECONDS.sleep(nanos);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
