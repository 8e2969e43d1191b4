package breakerd.spring;

import breakerd.Action;
import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.internal.http.HttpCall;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.lang.System.Logger.Level;
import java.net.ConnectException;
import java.net.URI;
import java.time.Duration;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.AbstractClientHttpRequestFactoryWrapper;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;

/**
 * Guards the requests of a {@code RestClient} or {@code RestTemplate}. Pass its request factory to {@link #around}. A call ends
 * when its response body ends, so a truncated response is a failure. A stream is a success unless it stalls, or the service's
 * streams keep breaking early.
 *
 * <p>Use {@code requestInterceptor(breaker)} only if the breaker must run outside other interceptors. The breaker then guards
 * the whole request, including the retries of interceptors that were added later, and Spring holds uploads in memory. If you
 * add it in the {@code Bean} method of a {@code LoadBalanced} builder, it runs before the load balancer, so all instances share
 * one breaker.
 *
 * <p>If the adapter for Apache's client guards the request too, the call counts once, with this interceptor's name, wait and
 * rejections.
 *
 * <p>A call's latency leaves out the time between the application's reads. A response that is closed, interrupted or
 * garbage-collected before its end is a success, unless its body has stalled. So is a response whose read timeout expires
 * between two reads. A quiet or unread body does not delay recovery. A timeout during a name lookup counts against the service.
 *
 * <p>A request and its redirects are one call. If {@code around} directly wraps one of Spring's factories, a failure after a
 * redirect to another service is not counted. Such a failure does count with {@code requestInterceptor}. It also counts if the
 * HTTP client is that of the JDK, Jetty or Reactor, and gets no response from the other service.
 */
public final class BreakerInterceptor implements ClientHttpRequestInterceptor {
  private static final Pattern INVALID = Pattern.compile("(?i)invalid|illegal|restricted|unsupported|header");
  private static final int LARGE_BODY_BYTES = 1 << 20;

  private final BreakerClient client;
  private final Function<HttpRequest, String> name;
  private final boolean wrapsRejections;
  private final AtomicLong warnedMinute = new AtomicLong(Long.MIN_VALUE);
  private final AtomicBoolean warnedOfBuffering = new AtomicBoolean();

  /**
   * Creates an interceptor that treats each host as a service. The name includes the port, unless that is the scheme's default.
   */
  public BreakerInterceptor(BreakerClient client) {
    this(client, request -> hostName(request.getURI()));
  }

  /**
   * Creates an interceptor that gets the service name of each request from a function. If the function throws or returns null,
   * the host is the service.
   */
  public BreakerInterceptor(BreakerClient client, Function<HttpRequest, String> name) {
    this(client, name, false);
  }

  private BreakerInterceptor(BreakerClient client, Function<HttpRequest, String> name, boolean wrapsRejections) {
    this.client = client;
    this.name = name;
    this.wrapsRejections = wrapsRejections;
  }

  /**
   * Returns an interceptor that reports a rejection by throwing a {@link ConnectException} with the {@link RejectedException}
   * as its cause. Spring wraps that in a {@code ResourceAccessException}, so the handlers and retry rules for a refused
   * connection apply.
   *
   * <p>Listeners, {@code Retries} and enclosing guards still see a rejection. A fallback gets the {@code RejectedException}, or
   * the HTTP client's exception if its parameter accepts only that type. In a handler, {@link RejectedException#unwrap} finds
   * the rejection. A {@link Guarded} method that is itself rejected always throws {@code RejectedException}.
   */
  public BreakerInterceptor rejectAsConnectException() {
    return new BreakerInterceptor(client, name, true);
  }

  /**
   * Returns an interceptor whose requests have this {@linkplain breakerd.Service#withWait wait} instead of the client's. The
   * HTTP client's timeouts start after the wait, and a load balancer tries no other instance during it. An interruption ends
   * the wait with an {@link InterruptedIOException}.
   */
  public BreakerInterceptor withWait(Duration wait) {
    return new BreakerInterceptor(client.withWait(wait), name, wrapsRejections);
  }

  /**
   * Returns a factory whose requests are guarded, after all interceptors and load balancing. It keeps uploads streamed,
   * whereas Spring holds the whole body of a request in memory once a client has any interceptor. A slow or failed source
   * of a streamed upload does not count against the service. A load balancer that retries takes a rejected request to the next
   * instance.
   *
   * <p>To keep Spring Boot's own factory and its timeouts, inject a {@code ClientHttpRequestFactoryBuilder<?>} and the
   * {@code HttpClientSettings} ({@code ClientHttpRequestFactorySettings} in Boot 3.4 and 3.5), and pass
   * {@code factories.build(settings)}. A {@code RestTemplateBuilder} takes
   * {@code requestFactoryBuilder(settings -> breaker.around(factories.build(settings)))}.
   */
  public ClientHttpRequestFactory around(ClientHttpRequestFactory factory) {
    // RestTemplateBuilder looks through this class of wrapper to set the timeouts.
    return new AbstractClientHttpRequestFactoryWrapper(factory) {
      @Override
      protected ClientHttpRequest createRequest(URI address, HttpMethod method, ClientHttpRequestFactory delegate)
          throws IOException {
        return new GuardedRequest(delegate.createRequest(address, method), BreakerInterceptor.this);
      }
    };
  }

  @Override
  public ClientHttpResponse intercept(HttpRequest request, byte[] body, ClientHttpRequestExecution execution)
      throws IOException {
    if (body.length >= LARGE_BODY_BYTES && !warnedOfBuffering.getAndSet(true)) {
      System.getLogger("breakerd").log(Level.WARNING, "Spring has buffered a request body of " + body.length
          + " bytes, because the client has an interceptor. If breakerd's is the only one, replace it with"
          + " requestFactory(breaker.around(factory)) to stream uploads");
    }
    return exchange(request, acquire(request), response -> false, () -> execution.execute(request, body));
  }

  Permit acquire(HttpRequest request) throws IOException {
    try {
      return client.service(serviceName(request)).acquire();
    } catch (CancellationException interrupted) {
      throw (IOException) new InterruptedIOException(interrupted.getMessage()).initCause(interrupted);
    } catch (RejectedException rejected) {
      if (wrapsRejections) {
        throw (ConnectException) new ConnectException(rejected.getMessage()).initCause(rejected);
      }
      throw rejected;
    }
  }

  /** {@code isRedirected} tells whether the client has gone on to another service. It gets null if there is no response. */
  static ClientHttpResponse exchange(HttpRequest request, Permit permit, Predicate<ClientHttpResponse> isRedirected,
      Action<ClientHttpResponse, IOException> send) throws IOException {
    ClientHttpResponse response = null;
    try {
      if (HttpCall.isStreamType(request.getHeaders().getFirst("Accept"))) {
        permit.expectStream();
      }
      permit.coverRequestTo(hostName(request.getURI()));
      response = permit.run(send);
      int status = response.getStatusCode().value();
      HttpHeaders headers = response.getHeaders();
      Outcome outcome = HttpOutcomes.ofStatus(status, headers);
      if (isRedirected.test(response)) {
        // The status is another service's, so no policy may count it.
        permit.report(outcome.isFailure() ? Outcome.CANCELLED : Outcome.of(outcome.result(), outcome.kind()));
        return response;
      } else if (outcome.equals(Outcome.SUCCESS) && status == 101) {
        permit.established();
      } else if (outcome.equals(Outcome.SUCCESS) && HttpCall.isStreamType(headers.getFirst("Content-Type"))) {
        return new ObservedResponse(response, permit, true);
      } else if (outcome.equals(Outcome.SUCCESS) && !"0".equals(headers.getFirst("Content-Length"))) {
        permit.responded();
      } else {
        permit.report(outcome);
        return response;
      }
      return new ObservedResponse(response, permit, false);
    } catch (Throwable error) {
      // A load balancer without instances may throw the same class, which needs the fallback of an enclosing guard.
      if (error.getClass() == IllegalArgumentException.class && INVALID.matcher(String.valueOf(error.getMessage())).find()) {
        permit.blameCaller(error);
      }
      permit.report(isRedirected.test(response) ? Outcome.CANCELLED : HttpOutcomes.ofNoResponse(error));
      if (response != null) {
        response.close();
      }
      throw error;
    }
  }

  String serviceName(HttpRequest request) {
    try {
      return Objects.requireNonNull(name.apply(request), "the function has returned null");
    } catch (RuntimeException error) {
      long minute = TimeUnit.NANOSECONDS.toMinutes(System.nanoTime());
      if (warnedMinute.getAndSet(minute) != minute) {
        System.getLogger("breakerd").log(Level.WARNING, "breakerd cannot name a request's service, so it uses the host", error);
      }
      return hostName(request.getURI());
    }
  }

  /** Uses the authority, because a URI has no host if the name contains an underscore. */
  static String hostName(URI address) {
    String authority = Objects.requireNonNullElse(address.getRawAuthority(), "localhost").toLowerCase(Locale.ROOT);
    String host = authority.substring(authority.lastIndexOf('@') + 1);
    String port = "https".equalsIgnoreCase(address.getScheme()) ? ":443" : ":80";
    return host.endsWith(port) ? host.substring(0, host.length() - port.length()) : host;
  }
}
