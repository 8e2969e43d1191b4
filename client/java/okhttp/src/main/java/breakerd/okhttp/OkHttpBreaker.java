package breakerd.okhttp;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.RejectedException;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpTarget;
import java.io.IOException;
import java.net.ConnectException;
import java.util.function.Function;
import okhttp3.Call;
import okhttp3.HttpUrl;
import okhttp3.Interceptor.Chain;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.Response;

/**
 * Guards the requests of an OkHttp client. A request, its redirects within the service and OkHttp's own retries are one call,
 * which ends with its body. A rejection is a {@link ConnectException} whose cause is the {@link RejectedException}.
 */
public final class OkHttpBreaker {
  private final BreakerClient client;

  /** Null if each host is a service. */
  private final Function<Request, String> name;

  /** Null without {@link #balance}. */
  private final Connections connections;

  /** Treats each host as a service, with its port unless that is the scheme's default. */
  public OkHttpBreaker(BreakerClient client) {
    this(client, null, null);
  }

  /** Names the service of each request with a function. If that throws or returns null, the host is the service. */
  public OkHttpBreaker(BreakerClient client, Function<Request, String> name) {
    this(client, name, null);
  }

  private OkHttpBreaker(BreakerClient client, Function<Request, String> name, Connections connections) {
    this.client = client;
    this.name = name;
    this.connections = connections;
  }

  /** Returns a breaker that also retires bad connections, and orders the addresses of a name by weight. */
  public OkHttpBreaker balance() {
    return new OkHttpBreaker(client, name, new Connections());
  }

  /** Returns a guarded client with the same settings, pool and dispatcher. The guard runs inside its application interceptors. */
  public OkHttpClient guard(OkHttpClient http) {
    OkHttpClient.Builder guarded = http.newBuilder().addInterceptor(chain -> call(chain, http.cache() != null));
    if (connections != null) {
      guarded.dns(connections.around(http.dns())).networkInterceptors().add(0, connections);
    }
    guarded.networkInterceptors().add(0, this::request);
    return guarded.addNetworkInterceptor(Idleness::observe).addNetworkInterceptor(Bodies::upload).build();
  }

  private Response call(Chain chain, boolean hasCache) throws IOException {
    try {
      return send(chain);
    } catch (RejectedException rejected) {
      // Any other exception than an IOException would end the thread of an enqueued call.
      ConnectException refused = (ConnectException) new ConnectException(rejected.getMessage()).initCause(rejected);
      if (!hasCache || !chain.request().method().equals("GET")) {
        throw refused;
      }
      Response cached = chain.proceed(chain.request().newBuilder().addHeader("Cache-Control", "only-if-cached").build());
      if (cached.cacheResponse() != null) {
        return cached;
      }
      cached.close();
      throw refused;
    }
  }

  private Response send(Chain chain) throws IOException {
    Request request = chain.request();
    HttpCall call = new HttpCall(client, targetOf(request), request.header("Accept"), classifier(chain.call()));
    call.awaitService();
    Response response = call.send(() -> connections == null ? chain.proceed(request) : connections.send(chain));
    if (response.networkResponse() == null && (response.cacheResponse() != null || request.cacheControl().onlyIfCached())) {
      call.cancel();
      return response;
    }
    return call.answer(response.code(), response::header, Bodies.hasBody(response))
        .map(watch -> Bodies.observed(response, watch)).orElse(response);
  }

  /** Sees each request on the network. A rejection here is unchecked, so OkHttp does not retry it. */
  private Response request(Chain chain) throws IOException {
    HttpCall call = HttpCall.current();
    if (call == null) {
      return chain.proceed(chain.request());
    }
    call.enter(targetOf(chain.request()));
    call.awaitService();
    Response response = chain.proceed(chain.request());
    call.noteResponse();
    HttpUrl location = response.isRedirect() ? chain.request().url().resolve(response.header("Location", "")) : null;
    if (location != null) {
      call.expect(targetOf(chain.request().newBuilder().url(location).build()));
    }
    return response;
  }

  private HttpTarget targetOf(Request request) {
    HttpTarget target = HttpTarget.of(request.url().scheme(), request.url().host(), request.url().port());
    return name == null ? target : target.named(() -> name.apply(request));
  }

  /** An interceptor sees {@code callTimeout} as a cancellation. Its timer starts a little before the guard does. */
  private static Function<Throwable, Outcome> classifier(Call call) {
    long began = System.nanoTime();
    long timeoutNanos = call.timeout().timeoutNanos();
    return error -> {
      boolean hasExpired = timeoutNanos > 0 && System.nanoTime() - began >= 0.9 * timeoutNanos;
      return !call.isCanceled() ? Outcome.ofException(error) : hasExpired ? Outcome.TIMEOUT : Outcome.ABANDONED;
    };
  }
}
