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
 * which ends with its body. A rejection is a {@link ConnectException} whose cause is the {@link RejectedException}.
 *
 * <p>After a 401 or 407, the time and the exceptions of an {@code Authenticator} are not the service's. An enqueued call shares
 * the permit of a guard around {@code newCall}, unless a later copy of the client has another {@code EventListener}.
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

  /** Treats each host as a service, with its port unless that is the scheme's default. */
  public OkHttpBreaker(BreakerClient client) {
    this(client, null, false);
  }

  /** Names the service of each request with a function. If that throws or returns null, the host is the service. */
  public OkHttpBreaker(BreakerClient client, Function<Request, String> name) {
    this(client, name, false);
  }

  private OkHttpBreaker(BreakerClient client, Function<Request, String> name, boolean balances) {
    this.client = client;
    this.name = name;
    this.balances = balances;
  }

  /**
   * Returns a breaker that also retires bad connections, orders the addresses of a name by weight, and tests avoided ones. That
   * needs some private fields of OkHttp. If they differ or are hidden, the breaker logs that once, and only guards.
   */
  public OkHttpBreaker balance() {
    return new OkHttpBreaker(client, name, Connections.areSupported());
  }

  /**
   * Returns a guarded client with the same settings, pool and dispatcher. The guard runs inside its application interceptors, and
   * replaces an earlier one with the same client and names.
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
