package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import java.io.IOException;
import java.net.URI;
import java.util.Locale;
import java.util.Objects;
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

  /** Treats each host as a service, with its port unless that is the scheme's default. */
  public BreakerInterceptor(BreakerClient client) {
    this(client, request -> hostName(request.getURI()));
  }

  /** Names the service of each request with a function. */
  public BreakerInterceptor(BreakerClient client, Function<HttpRequest, String> name) {
    this.client = client;
    this.name = name;
  }

  @Override
  public ClientHttpResponse intercept(HttpRequest request, byte[] body, ClientHttpRequestExecution execution)
      throws IOException {
    Permit permit = client.service(name.apply(request)).acquire();
    try {
      if (isStreamType(request.getHeaders().getFirst("Accept"))) {
        permit.expectStream();
      }
      ClientHttpResponse response = permit.run(() -> execution.execute(request, body));
      int status = response.getStatusCode().value();
      HttpHeaders headers = response.getHeaders();
      Outcome outcome = Outcome.ofStatus(status, headers::getFirst);
      if (outcome.equals(Outcome.SUCCESS) && (status == 101 || isStreamType(headers.getFirst("Content-Type")))) {
        permit.established();
      } else if (outcome.equals(Outcome.SUCCESS) && headers.getContentLength() != 0) {
        permit.responded();
        return new ObservedResponse(response, permit);
      } else {
        permit.report(outcome);
      }
      return response;
    } catch (IOException | RuntimeException | Error error) {
      permit.report(ObservedResponse.failure(error, "connect"));
      throw error;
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
