package breakerd.grpc;

import io.grpc.Attributes;
import io.grpc.ClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.function.Consumer;

/** Keeps what a caller does until its call is released. As with a call that connects, it is not ready meanwhile. */
abstract class HeldCall<Q, R> extends ClientCall<Q, R> {
  private final Queue<Consumer<ClientCall<Q, R>>> held = new ArrayDeque<>();
  private ClientCall<Q, R> released;
  private volatile ClientCall<Q, R> started;
  private boolean isDiscarded;

  /** Repeats the caller's actions on a started call, and passes later ones on. */
  final void release(ClientCall<Q, R> call) {
    started = call;
    while (true) {
      Consumer<ClientCall<Q, R>> action;
      synchronized (held) {
        action = held.poll();
        if (action == null) {
          released = call;
          return;
        }
      }
      try {
        action.accept(call);
      } catch (RuntimeException | Error error) {
        discard();
        call.cancel("Failed to send the request", error);
        return;
      }
    }
  }

  /** Ignores the caller's earlier and later actions. */
  final void discard() {
    synchronized (held) {
      isDiscarded = true;
      held.clear();
    }
  }

  /** Returns a listener whose callbacks already see the state of the call, although it may not be released yet. */
  final Listener<R> exposing(ClientCall<Q, R> call, Listener<R> listener) {
    return new SimpleForwardingClientCallListener<>(listener) {
      @Override
      protected Listener<R> delegate() {
        started = call;
        return listener;
      }
    };
  }

  private void pass(Consumer<ClientCall<Q, R>> action) {
    synchronized (held) {
      if (released == null) {
        if (!isDiscarded) {
          held.add(action);
        }
        return;
      }
    }
    action.accept(released);
  }

  @Override
  public final void request(int messages) {
    pass(call -> call.request(messages));
  }

  @Override
  public final void sendMessage(Q message) {
    pass(call -> call.sendMessage(message));
  }

  @Override
  public final void halfClose() {
    pass(ClientCall::halfClose);
  }

  @Override
  public void cancel(String message, Throwable cause) {
    pass(call -> call.cancel(message, cause));
  }

  @Override
  public final void setMessageCompression(boolean isEnabled) {
    pass(call -> call.setMessageCompression(isEnabled));
  }

  @Override
  public final boolean isReady() {
    return started != null && started.isReady();
  }

  @Override
  public final Attributes getAttributes() {
    return started == null ? Attributes.EMPTY : started.getAttributes();
  }
}
