package breakerd.httpclient5;

import breakerd.internal.http.HttpCall;
import java.io.IOException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import org.apache.hc.client5.http.classic.ExecChain;
import org.apache.hc.client5.http.classic.ExecRuntime;
import org.apache.hc.core5.http.EndpointDetails;

/**
 * Follows the connections of one call: the wait for each, its use, and its return to the pool. The client has no hook for these,
 * so this wraps the runtime that carries them out. It is a proxy, because that interface gains methods between versions.
 */
final class ObservedRuntime implements InvocationHandler {
  /** It is static, because several guarded clients may share a pool. */
  private static final Map<EndpointDetails, Release> RELEASES = Collections.synchronizedMap(new WeakHashMap<>());

  private final HttpCall call;
  private final ExecChain.Scope scope;

  /** Null until a response has begun. The context may serve another request before its body ends. */
  private volatile EndpointDetails endpoint;

  /** When a connection last returned to the pool, and how much it had received by then. */
  private record Release(long at, long receivedBytes) {}

  private ObservedRuntime(HttpCall call, ExecChain.Scope scope) {
    this.call = call;
    this.scope = scope;
  }

  static ExecChain.Scope around(ExecChain.Scope scope, HttpCall call) {
    ExecRuntime runtime = (ExecRuntime) Proxy.newProxyInstance(
        ExecRuntime.class.getClassLoader(), new Class<?>[] {ExecRuntime.class}, new ObservedRuntime(call, scope));
    return new ExecChain.Scope(scope.exchangeId, scope.route, scope.originalRequest, runtime, scope.clientContext);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    return switch (method.getName()) {
      case "acquireEndpoint" -> acquire(method, arguments);
      case "execute" -> execute(method, arguments);
      case "releaseEndpoint" -> release(method, arguments);
      default -> forward(method, arguments);
    };
  }

  private Object acquire(Method method, Object[] arguments) throws Throwable {
    // The client retries after the interrupt of a virtual thread. That fails without a wait, so the pool is not to blame.
    if (!Thread.currentThread().isInterrupted()) {
      call.awaitConnection();
    }
    Object result = forward(method, arguments);
    call.awaitService();
    return result;
  }

  private Object execute(Method method, Object[] arguments) throws Throwable {
    long sent = System.nanoTime();
    call.awaitService();
    try {
      Object response = forward(method, arguments);
      endpoint = scope.clientContext.getEndpointDetails();
      call.noteResponse();
      return response;
    } catch (IOException error) {
      EndpointDetails used = scope.clientContext.getEndpointDetails();
      Release last = RELEASES.remove(used);
      if (last != null && sent - last.at() >= HttpCall.IDLE_NANOS && used.getReceivedBytesCount() == last.receivedBytes()) {
        call.blameIdleConnection(error);
      }
      throw error;
    }
  }

  /** The client releases a connection again when the response is closed, by which time another call may have it. */
  private Object release(Method method, Object[] arguments) throws Throwable {
    EndpointDetails used = endpoint;
    endpoint = null;
    if (used != null) {
      RELEASES.put(used, new Release(System.nanoTime(), used.getReceivedBytesCount()));
    }
    return forward(method, arguments);
  }

  private Object forward(Method method, Object[] arguments) throws Throwable {
    try {
      return method.invoke(scope.execRuntime, arguments);
    } catch (InvocationTargetException thrown) {
      throw thrown.getCause();
    }
  }
}
