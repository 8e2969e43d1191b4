package breakerd.grpc;

import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.RequestScope;
import breakerd.Service;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Contexts;
import io.grpc.Deadline;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;

/** Starts a call once it has a permit, or closes it with the reason why it has none. */
final class GuardedCall<Q, R> extends HeldCall<Q, R> {
  private final Service service;
  private final MethodDescriptor<Q, R> method;
  private final CallOptions options;
  private final Channel next;
  private final Context context = Context.current();

  /** The caller's own, or null. */
  private final Deadline deadline;

  /** Null until the start. Completing it ends the wait. */
  private volatile CompletableFuture<Permit> admission;

  GuardedCall(Service service, MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    this.service = service;
    this.method = method;
    this.options = options;
    this.next = next;
    deadline = earlier(options.getDeadline(), context.getDeadline());
  }

  @Override
  public void start(Listener<R> listener, Metadata headers) {
    if (admission != null) {
      throw new IllegalStateException("Already started");
    }
    admission = acquire();
    if (admission.isDone() && !admission.isCompletedExceptionally()) {
      context.run(() -> send(admission.join(), listener, headers));
      return;
    }
    endWaitWithCaller();
    // Only the stub of a unary call is sure to run its executor's tasks at once.
    Executor starter = isBlocking() && isUnary() ? options.getExecutor() : Runnable::run;
    admission.whenCompleteAsync((permit, refusal) -> {
      if (permit == null) {
        close(listener, statusOf(refusal));
        return;
      }
      try {
        context.run(() -> send(permit, listener, headers));
      } catch (RuntimeException | Error error) {
        close(listener, Status.fromThrowable(error));
      }
    }, starter);
  }

  @Override
  public void cancel(String message, Throwable cause) {
    if (admission != null && !admission.isDone()) {
      admission.completeExceptionally(Status.CANCELLED.withDescription(message).withCause(cause).asException());
    }
    super.cancel(message, cause);
  }

  private CompletableFuture<Permit> acquire() {
    if (context.isCancelled()) {
      return CompletableFuture.failedFuture(Contexts.statusFromCancelled(context).asException());
    } else if (deadline != null && deadline.isExpired()) {
      return CompletableFuture.failedFuture(new TimeoutException());
    }
    RequestScope.Entry entry = ServedCall.enterScopeOf(context);
    try (entry) {
      return isBlocking() ? service.acquireForBlockedThread() : service.acquireAsync();
    }
  }

  private void endWaitWithCaller() {
    Context.CancellationListener stop =
        cancelled -> admission.completeExceptionally(Contexts.statusFromCancelled(cancelled).asException());
    context.addListener(stop, Runnable::run);
    admission.whenComplete((permit, refusal) -> context.removeListener(stop));
    if (deadline != null) {
      admission.orTimeout(deadline.timeRemaining(TimeUnit.NANOSECONDS), TimeUnit.NANOSECONDS);
    }
  }

  private void send(Permit permit, Listener<R> listener, Metadata headers) {
    ClientCall<Q, R> call;
    try {
      call = permit.run(() -> {
        ClientCall<Q, R> reported = new ReportedCall<>(next, method, optionsFor(permit), permit, deadline);
        reported.start(exposing(reported, listener), headers);
        return reported;
      });
    } catch (RuntimeException | Error error) {
      if (!isExecutorGone(error)) {
        permit.report(Outcome.ofException(error));
        throw error;
      }
      permit.report(Outcome.CANCELLED);
      close(listener, Status.UNAVAILABLE.withDescription("The channel's executor has stopped").withCause(error));
      return;
    }
    release(call);
  }

  /** A terminated channel releases its executor, and then throws instead of delivering {@code UNAVAILABLE}. */
  private static boolean isExecutorGone(Throwable error) {
    return error instanceof RejectedExecutionException || error.getCause() instanceof RejectedExecutionException;
  }

  private CallOptions optionsFor(Permit permit) {
    CallOptions limited = options;
    if (!isUnary()) {
      permit.expectStreamOf(method.getFullMethodName());
    } else if (permit.timeout().isPresent()) {
      long nanos = permit.timeout().get().toNanos();
      if (deadline == null || nanos < deadline.timeRemaining(TimeUnit.NANOSECONDS)) {
        limited = options.withDeadlineAfter(nanos, TimeUnit.NANOSECONDS);
      }
    }
    return RoutePicker.withRoute(limited, method, permit.route());
  }

  private void close(Listener<R> listener, Status status) {
    discard();
    AtomicBoolean isClosed = new AtomicBoolean();
    Runnable close = context.wrap(() -> {
      if (!isClosed.getAndSet(true)) {
        listener.onClose(status, new Metadata());
      }
    });
    try {
      Objects.<Executor>requireNonNullElse(options.getExecutor(), this::runOnChannelExecutor).execute(close);
    } catch (RuntimeException unavailable) {
      close.run();
    }
  }

  /** Only a call can reach the channel's executor. One whose context is cancelled sends nothing. */
  private void runOnChannelExecutor(Runnable task) {
    Context.CancellableContext cancelled = context.withCancellation();
    cancelled.close();
    cancelled.run(() -> {
      ClientCall<Q, R> call = next.newCall(method, options);
      call.start(new Listener<>() {
        @Override
        public void onClose(Status status, Metadata trailers) {
          task.run();
        }
      }, new Metadata());
      call.cancel("The call has no permit", null);
    });
  }

  private static Status statusOf(Throwable refusal) {
    if (refusal instanceof TimeoutException) {
      return Status.DEADLINE_EXCEEDED.withDescription("Deadline exceeded before the call had a permit");
    }
    return refusal instanceof RejectedException rejected ? Statuses.of(rejected) : Status.fromThrowable(refusal);
  }

  private boolean isUnary() {
    return method.getType() == MethodType.UNARY;
  }

  /** A blocking stub shows itself only by the executor that runs callbacks on the waiting thread. */
  private boolean isBlocking() {
    return options.getExecutor() != null && options.getExecutor().getClass().getName().endsWith("ThreadlessExecutor");
  }

  private static Deadline earlier(Deadline one, Deadline other) {
    return one == null ? other : other == null ? one : one.minimum(other);
  }
}
