package breakerd.grpc;

import breakerd.RequestScope;
import io.grpc.Context;
import io.grpc.Contexts;
import io.grpc.ForwardingServerCallListener;
import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;

/** Runs a server's handler inside the scope of its request. */
final class ServedCall<Q> extends ForwardingServerCallListener<Q> {
  private static final Context.Key<AtomicReference<RequestScope>> OPEN_SCOPE = Context.key("breakerd-request");

  private final RequestScope scope = RequestScope.detached();

  /** Empty after the call, because a forked context outlives it. */
  private final AtomicReference<RequestScope> openScope = new AtomicReference<>(scope);

  private ServerCall.Listener<Q> handler;

  /** Enters the request of a context. Returns null if it has none. */
  static RequestScope.Entry enterScopeOf(Context context) {
    return Optional.ofNullable(OPEN_SCOPE.get(context)).map(AtomicReference::get).map(RequestScope::enter).orElse(null);
  }

  <R> ServedCall<Q> start(ServerCall<Q, R> call, Metadata headers, ServerCallHandler<Q, R> next) {
    try {
      inScope(() -> handler = Contexts.interceptCall(Context.current().withValue(OPEN_SCOPE, openScope), call, headers, next));
      return this;
    } finally {
      if (handler == null) {
        end();
      }
    }
  }

  @Override
  protected ServerCall.Listener<Q> delegate() {
    return handler;
  }

  @Override
  public void onMessage(Q message) {
    inScope(() -> handler.onMessage(message));
  }

  @Override
  public void onHalfClose() {
    inScope(handler::onHalfClose);
  }

  @Override
  public void onReady() {
    inScope(handler::onReady);
  }

  @Override
  public void onCancel() {
    end();
    handler.onCancel();
  }

  @Override
  public void onComplete() {
    end();
    handler.onComplete();
  }

  private void inScope(Runnable callback) {
    RequestScope.Entry entry = scope.enter();
    try (entry) {
      callback.run();
    }
  }

  private void end() {
    openScope.set(null);
    scope.close();
  }
}
