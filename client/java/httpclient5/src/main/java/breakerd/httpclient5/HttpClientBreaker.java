package breakerd.httpclient5;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.RejectedException;
import breakerd.internal.http.HttpBalancer;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpTarget;
import java.io.IOException;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.function.Function;
import java.util.stream.Stream;
import org.apache.hc.client5.http.DnsResolver;
import org.apache.hc.client5.http.HttpHostConnectException;
import org.apache.hc.client5.http.classic.ExecChain;
import org.apache.hc.client5.http.impl.ChainElement;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;
import org.apache.hc.core5.concurrent.CancellableDependency;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpHost;
import org.apache.hc.core5.http.HttpRequest;

/**
 * Guards the requests of Apache's classic HttpClient 5. A request, its redirects within the service and the client's own
 * retries are one call, which ends when the response body ends. A rejection is an {@link HttpHostConnectException} whose cause
 * is the {@link RejectedException}.
 *
 * <p>A call's latency includes the pauses of the client's own retries, but not its wait for the pool. That wait and its
 * {@code ConnectionRequestTimeoutException} count only while the service owes a response and is silent. A reset or close before
 * the response does not count if the connection was idle for a second. If closing the client interrupts a request, that counts
 * as a failure, unless the client retries it.
 */
public final class HttpClientBreaker {
  private final BreakerClient client;

  /** Null if each host is a service. */
  private final Function<HttpRequest, String> name;

  /** Null without {@link #balance}. */
  private final HttpBalancer balancer;

  /** Creates a breaker that treats each host as a service. The name includes the port, unless that is the scheme's default. */
  public HttpClientBreaker(BreakerClient client) {
    this(client, null, null);
  }

  /**
   * Creates a breaker that gets the service name of each request from a function. If the function throws or returns null, the
   * host is the service.
   */
  public HttpClientBreaker(BreakerClient client, Function<HttpRequest, String> name) {
    this(client, name, null);
  }

  private HttpClientBreaker(BreakerClient client, Function<HttpRequest, String> name, HttpBalancer balancer) {
    this.client = client;
    this.name = name;
    this.balancer = balancer;
  }

  /**
   * Returns a breaker that also retires bad connections. To let it also avoid sick addresses and test them again, give its
   * {@link #resolver} to the connection manager.
   *
   * <p>The adapter learns which connection a request has used only afterwards. So a connection that is too old, or leads to an
   * avoided address, gets one more call. For the same reason, a hanging call counts for its address only when it ends.
   *
   * <p>To test an avoided address, a request closes a kept connection and opens another, so it can fail if the name lookup fails.
   * A {@code ConnectionReuseStrategy} that ignores {@code Connection: close} keeps retired connections.
   */
  public HttpClientBreaker balance() {
    return new HttpClientBreaker(client, name, HttpBalancer.ofProcess());
  }

  /**
   * Returns a resolver for the connection manager. With {@link #balance}, it orders the addresses from the given resolver by
   * weight. Otherwise the given resolver is returned unchanged.
   */
  public DnsResolver resolver(DnsResolver resolver) {
    return balancer == null ? resolver : new OrderedResolver(balancer, resolver);
  }

  /**
   * Adds the guard to a builder, and returns the builder. This replaces none of the builder's settings.
   *
   * <p>In a caching client, the guard runs behind the cache. A cache hit therefore needs no permit, and the cache treats a
   * rejection like a refused connection. Each request that the cache passes on is a separate call, even a redirect or a retry.
   */
  public HttpClientBuilder guard(HttpClientBuilder builder) {
    if (hasCache(builder)) {
      builder.addExecInterceptorBefore(ChainElement.CONNECT.name(), "breakerd", this::call);
    } else {
      builder.addExecInterceptorFirst("breakerd", this::call);
    }
    builder.addExecInterceptorBefore(ChainElement.CONNECT.name(), "breakerd-request", this::request)
        .addRequestInterceptorLast((request, entity, context) -> Entities.observeUpload(request));
    if (balancer != null) {
      Connections connections = new Connections(balancer);
      builder.addExecInterceptorBefore(ChainElement.CONNECT.name(), "breakerd-test", new TestConnector(balancer))
          .addExecInterceptorAfter(ChainElement.CONNECT.name(), "breakerd-balance", connections)
          .addResponseInterceptorLast(connections);
    }
    return builder;
  }

  /** The cache is an optional module. */
  private static boolean hasCache(HttpClientBuilder builder) {
    return Stream.<Class<?>>iterate(builder.getClass(), Objects::nonNull, Class::getSuperclass)
        .anyMatch(type -> type.getName().equals("org.apache.hc.client5.http.impl.cache.CachingHttpClientBuilder"));
  }

  private ClassicHttpResponse call(ClassicHttpRequest request, ExecChain.Scope scope, ExecChain chain)
      throws IOException, HttpException {
    try {
      HttpCall call = new HttpCall(client, targetOf(request, scope), Entities.header(request, "Accept"),
          classifier(scope.originalRequest));
      ExecChain.Scope observed = ObservedRuntime.around(scope, call);
      ClassicHttpResponse response = call.<ClassicHttpResponse, HttpException>send(() -> chain.proceed(request, observed));
      call.answer(response.getCode(), header -> Entities.header(response, header), Entities.hasBody(response))
          .ifPresent(watch -> Entities.observeDownload(response, watch));
      return response;
    } catch (RejectedException rejected) {
      throw (IOException) new HttpHostConnectException(rejected.getMessage(), scope.route.getTargetHost()).initCause(rejected);
    }
  }

  /** Sees each request before it gets a connection. A rejection here is unchecked, so the client does not retry it. */
  private ClassicHttpResponse request(ClassicHttpRequest request, ExecChain.Scope scope, ExecChain chain)
      throws IOException, HttpException {
    HttpCall call = HttpCall.current();
    if (call == null) {
      return chain.proceed(request, scope);
    }
    call.enter(targetOf(request, scope));
    try {
      return chain.proceed(request, scope);
    } catch (IOException error) {
      call.reportUnreachable(error, Integer.MAX_VALUE);
      throw error;
    } finally {
      Entities.restoreUpload(request);
    }
  }

  private HttpTarget targetOf(HttpRequest request, ExecChain.Scope scope) {
    HttpHost host = scope.route.getTargetHost();
    HttpTarget target = HttpTarget.of(host.getSchemeName(), host.getHostName(), host.getPort());
    return name == null ? target : target.named(() -> name.apply(request));
  }

  /**
   * A cancellation closes the socket, so its exception looks like that of a lost connection. A client that has been closed
   * throws {@link IllegalStateException}, which says nothing about the service. The pool throws a subclass of that for an
   * interrupted thread.
   */
  private static Function<Throwable, Outcome> classifier(HttpRequest request) {
    return error -> {
      if (request instanceof CancellableDependency own && own.isCancelled()
          || error instanceof CancellationException && Thread.currentThread().isInterrupted()) {
        return Outcome.ABANDONED;
      }
      return error instanceof IllegalStateException ? Outcome.CANCELLED : Outcome.ofException(error);
    };
  }
}
