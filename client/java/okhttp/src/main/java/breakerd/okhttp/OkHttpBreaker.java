package breakerd.okhttp;

import breakerd.BreakerClient;
import breakerd.RejectedException;
import java.io.IOException;
import java.net.ConnectException;
import java.util.function.Function;
import okhttp3.Interceptor;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.Response;

/**
 * Guards the requests of an OkHttp client. A request, its redirects within the service and OkHttp's own retries are one call,
 * which ends when the response body ends. A rejection is a {@link ConnectException} whose cause is the
 * {@link RejectedException}.
 *
 * <p>After a 401 or 407, the time spent in an {@code Authenticator} and the exceptions that it throws do not count against the
 * service. If {@code newCall} runs inside a guard, the enqueued call shares that guard's permit, unless the guarded client was
 * later copied with another {@code EventListener}.
 *
 * <p>An SDK may call {@code newCall} on another thread, as MinIO's does for uploads. Under an outer guard, such a call counts
 * twice, and takes two slots of {@code max_concurrent}.
 *
 * <p>The cache still answers while the breaker is open. A WebSocket is guarded until it opens. A cancellation does not end a wait
 * for a permit. A failure to connect does not count after a redirect to another service, or after a 401.
 *
 * <p>A reset or close before the response does not count if the connection was idle for a second. The adapter cannot see that an
 * unguarded client on the same pool has used the connection, or that a response's headers have begun to arrive. It may therefore
 * excuse a reset in those cases too.
 */
public final class OkHttpBreaker {
  private final BreakerClient client;

  /** Null if each host is a service. */
  private final Function<Request, String> name;

  private final boolean balances;

  /** Marks an interceptor, so that a later guard of the same services can replace it. */
  private record Ours(Guard guard, Interceptor step) implements Interceptor {
    @Override
    public Response intercept(Chain chain) throws IOException {
      return step.intercept(chain);
    }
  }

  /** Creates a breaker that treats each host as a service. The name includes the port, unless that is the scheme's default. */
  public OkHttpBreaker(BreakerClient client) {
    this(client, null, false);
  }

  /**
   * Creates a breaker that gets the service name of each request from a function. If the function throws or returns null, the
   * host is the service.
   */
  public OkHttpBreaker(BreakerClient client, Function<Request, String> name) {
    this(client, name, false);
  }

  private OkHttpBreaker(BreakerClient client, Function<Request, String> name, boolean balances) {
    this.client = client;
    this.name = name;
    this.balances = balances;
  }

  /**
   * Returns a breaker that also balances connections. It retires bad connections, orders the addresses of a host name by
   * weight, and occasionally tests an address that it avoids. This needs access to some private fields of OkHttp. If those
   * fields differ or are inaccessible, the breaker logs that once, and guards requests without balancing them.
   *
   * <p>A connection that is too old, or leads to an avoided address, gets one last request. A WebSocket's connection is not
   * retired. The test of an avoided address has 1 s to connect, unless it is the first call to its name. A request through a
   * proxy is guarded, but not balanced.
   *
   * <p>Calls leave a hanging HTTP/2 server within seconds only if the name has several addresses, and many calls wait for their
   * headers. Otherwise they stay until the first timeout.
   */
  public OkHttpBreaker balance() {
    return new OkHttpBreaker(client, name, Connections.areSupported());
  }

  /**
   * Returns a guarded client with the same settings, pool and dispatcher. The guard runs inside the client's application
   * interceptors. It replaces an earlier guard with the same {@code BreakerClient} and naming function, unless only the earlier
   * guard balances connections.
   */
  public OkHttpClient guard(OkHttpClient http) {
    Guard guard = new Guard(client, name, balances, http.cache() != null);
    OkHttpClient.Builder guarded = http.newBuilder().eventListenerFactory(CreatorsGuards.around(http.eventListenerFactory()));
    guarded.interceptors().removeIf(this::isReplaced);
    guarded.networkInterceptors().removeIf(this::isReplaced);
    if (balances) {
      guarded.dns(Connections.ordered(http.dns()));
    }
    guarded.networkInterceptors().add(0, new Ours(guard, guard::request));
    return guarded.addInterceptor(new Ours(guard, guard::call)).addNetworkInterceptor(new Ours(guard, Idleness::observe))
        .addNetworkInterceptor(new Ours(guard, Bodies::upload)).build();
  }

  private boolean isReplaced(Interceptor interceptor) {
    return interceptor instanceof Ours ours && ours.guard().client() == client && ours.guard().name() == name
        && (balances || !ours.guard().balances());
  }
}
