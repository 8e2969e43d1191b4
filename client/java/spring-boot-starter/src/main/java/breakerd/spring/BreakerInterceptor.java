package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.URI;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.regex.Pattern;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;

/**
 * Guards the requests of a {@code RestClient} or {@code RestTemplate}. A call ends with its body, so a truncated response
 * is a failure. A stream is a success once it is established.
 */
public final class BreakerInterceptor implements ClientHttpRequestInterceptor {
  private static final Pattern STREAMS =
      Pattern.compile("(?i)\\s*(text/event-stream|application/x-ndjson|multipart/x-mixed-replace)\\s*(;.*)?");

  private final BreakerClient client;
  private final Function<HttpRequest, String> name;
  private final AtomicLong warnedMinute = new AtomicLong(Long.MIN_VALUE);

  /** Treats each host as a service, with its port unless that is the scheme's default. */
  public BreakerInterceptor(BreakerClient client) {
    this(client, request -> hostName(request.getURI()));
  }

  /** Names the service of each request with a function. If that throws or returns null, the host is the service. */
  public BreakerInterceptor(BreakerClient client, Function<HttpRequest, String> name) {
    this.client = client;
    this.name = name;
  }

  @Override
  public ClientHttpResponse intercept(HttpRequest request, byte[] body, ClientHttpRequestExecution execution)
      throws IOException {
    Permit permit = client.service(serviceName(request)).acquire();
    ClientHttpResponse response = null;
    try {
      if (isStreamType(request.getHeaders().getFirst("Accept"))) {
        permit.expectStream();
      }
      response = permit.run(() -> execution.execute(request, body));
      int status = response.getStatusCode().value();
      HttpHeaders headers = response.getHeaders();
      Outcome outcome = HttpOutcomes.ofStatus(status, headers);
      if (outcome.equals(Outcome.SUCCESS) && (status == 101 || isStreamType(headers.getFirst("Content-Type")))) {
        permit.established();
      } else if (outcome.equals(Outcome.SUCCESS) && !"0".equals(headers.getFirst("Content-Length"))) {
        permit.responded();
        return new ObservedResponse(response, permit);
      } else {
        permit.report(outcome);
      }
      return response;
    } catch (Throwable error) {
      permit.report(HttpOutcomes.ofNoResponse(error));
      if (response != null) {
        response.close();
      }
      throw error;
    }
  }

  private String serviceName(HttpRequest request) {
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

  private static boolean isStreamType(String mediaType) {
    return mediaType != null && STREAMS.matcher(mediaType).matches();
  }

  /** Uses the authority, because a URI has no host if the name contains an underscore. */
  static String hostName(URI address) {
    String authority = Objects.requireNonNullElse(address.getRawAuthority(), "localhost").toLowerCase(Locale.ROOT);
    String host = authority.substring(authority.lastIndexOf('@') + 1);
    String port = "https".equalsIgnoreCase(address.getScheme()) ? ":443" : ":80";
    return host.endsWith(port) ? host.substring(0, host.length() - port.length()) : host;
  }
}
