package breakerd.grpc;

import breakerd.Outcome;
import breakerd.Permit;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Deadline;
import io.grpc.ForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import io.grpc.Status.Code;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Reports a call to its permit. It records whether a stream's caller waits, which tells a hang from the caller's own act. */
final class ReportedCall<Q, R> extends ForwardingClientCall<Q, R> {
  /** How long a stream stays open after its headers before it counts as a success. */
  private static final long ESTABLISHED_NANOS = TimeUnit.SECONDS.toNanos(1);

  private static final long STALL_NANOS = TimeUnit.SECONDS.toNanos(1);

  private final ClientCall<Q, R> call;
  private final MethodType type;
  private final Permit permit;

  /** The caller's own, or null. */
  private final Deadline deadline;

  private final long began = System.nanoTime();
  private final AtomicLong requested = new AtomicLong();
  private final CompletableFuture<Void> established = new CompletableFuture<>();
  private volatile boolean isUploading;
  private volatile boolean hasResponded;

  /** Zero while the stream accepts messages. */
  private volatile long blockedSince;

  ReportedCall(Channel next, MethodDescriptor<Q, R> method, CallOptions options, Permit permit, Deadline deadline) {
    this.permit = permit;
    this.deadline = deadline;
    type = method.getType();
    isUploading = !type.clientSendsOneMessage();
    blockedSince = isUploading ? began : 0;
    call = next.newCall(method, type == MethodType.UNARY ? options : options.withStreamTracerFactory(new HeadersTracer()));
  }

  /** A blocking stub runs the listener only while its caller reads or writes, which it may never do. */
  private final class HeadersTracer extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo stream, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void inboundHeaders() {
          hasResponded = true;
          permit.responded();
          established.completeOnTimeout(null, ESTABLISHED_NANOS, TimeUnit.NANOSECONDS).thenRun(permit::established);
        }
      };
    }
  }

  @Override
  protected ClientCall<Q, R> delegate() {
    return call;
  }

  @Override
  public void start(Listener<R> listener, Metadata headers) {
    super.start(new SimpleForwardingClientCallListener<>(listener) {
      @Override
      public void onMessage(R message) {
        requested.decrementAndGet();
        super.onMessage(message);
      }

      @Override
      public void onReady() {
        blockedSince = 0;
        super.onReady();
      }

      @Override
      public void onClose(Status status, Metadata trailers) {
        report(status);
        super.onClose(status, trailers);
      }
    }, headers);
  }

  @Override
  public void request(int messages) {
    requested.addAndGet(messages);
    super.request(messages);
  }

  @Override
  public void sendMessage(Q message) {
    super.sendMessage(message);
    if (isUploading && blockedSince == 0) {
      // In this order, a concurrent onReady is not lost.
      blockedSince = System.nanoTime();
      if (isReady()) {
        blockedSince = 0;
      }
    }
  }

  @Override
  public void halfClose() {
    isUploading = false;
    super.halfClose();
  }

  /** Reports at once, because a blocking stub may never run the listener again. */
  @Override
  public void cancel(String message, Throwable cause) {
    report(deadline != null && deadline.isExpired() ? Status.DEADLINE_EXCEEDED : Status.CANCELLED);
    super.cancel(message, cause);
  }

  private void report(Status status) {
    boolean isCancelled = status.getCode() == Code.CANCELLED;
    boolean isPastDeadline = status.getCode() == Code.DEADLINE_EXCEEDED && deadline != null && deadline.isExpired();
    boolean isCallersAct = (isCancelled || isPastDeadline) && !isWaiting();
    // A caller that stops reading a response has been served.
    if (hasResponded && (status.isOk() || isCancelled || isCallersAct)) {
      permit.established();
    } else if (isUploading && isCallersAct) {
      permit.report(Outcome.CANCELLED);
    } else if (isPastDeadline) {
      permit.reportGivenUp(status.asRuntimeException());
    } else {
      permit.report(Statuses.outcomeOf(status));
    }
    established.complete(null);
  }

  /** Returns whether the caller waits for a message, or for a send that is slower than flow control explains. */
  private boolean isWaiting() {
    long since = blockedSince;
    boolean isStalled = isUploading && since != 0 && System.nanoTime() - since > Math.min(since - began, STALL_NANOS);
    // A stub requests the reply to an upload at the start.
    return isStalled || requested.get() > 0 && !(isUploading && type.serverSendsOneMessage());
  }
}
