package breakerd.internal.base;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.function.Supplier;

/** Lets a guard's future stand in for that of the call. */
public final class Futures {
  private Futures() {}

  /** Returns the stage of a call, also if the call throws or returns null. */
  public static <T> CompletionStage<T> start(Supplier<? extends CompletionStage<T>> call) {
    try {
      CompletionStage<T> stage = call.get();
      return stage == null ? CompletableFuture.completedFuture(null) : stage;
    } catch (Throwable error) {
      return CompletableFuture.failedFuture(error);
    }
  }

  /** Returns an incomplete future of the same class, which may have its own executor or way to cancel a request. */
  public static <T> CompletableFuture<T> like(CompletionStage<T> stage) {
    return stage instanceof CompletableFuture ? stage.toCompletableFuture().newIncompleteFuture() : new CompletableFuture<>();
  }

  public static <T> boolean complete(CompletableFuture<T> future, T value, Throwable error) {
    return error == null ? future.complete(value) : future.completeExceptionally(error);
  }

  /** Does to a stage what the caller has done to the future that stands in for it. */
  public static <T> void passBack(CompletionStage<T> stage, T value, Throwable error) {
    if (error instanceof CancellationException || error != null && !(stage instanceof CompletableFuture)) {
      cancel(stage);
    } else if (stage instanceof CompletableFuture) {
      complete(stage.toCompletableFuture(), value, error);
    }
  }

  public static void cancel(CompletionStage<?> stage) {
    if ((stage instanceof CompletableFuture ? stage.toCompletableFuture() : stage) instanceof Future<?> future) {
      future.cancel(true);
    }
  }

  public static Throwable unwrap(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
  }
}
