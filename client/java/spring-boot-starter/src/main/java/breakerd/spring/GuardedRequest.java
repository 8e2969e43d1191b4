package breakerd.spring;

import breakerd.Permit;
import java.io.IOException;
import java.io.OutputStream;
import java.net.URI;
import org.springframework.http.StreamingHttpOutputMessage;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.support.HttpRequestWrapper;

/** A request that is guarded without buffering its body. */
final class GuardedRequest extends HttpRequestWrapper implements ClientHttpRequest, StreamingHttpOutputMessage {
  private final ClientHttpRequest request;
  private final BreakerInterceptor breaker;
  private Body body;

  GuardedRequest(ClientHttpRequest request, BreakerInterceptor breaker) {
    super(request);
    this.request = request;
    this.breaker = breaker;
  }

  @Override
  public OutputStream getBody() throws IOException {
    return request.getBody();
  }

  @Override
  public void setBody(Body source) {
    body = source;
  }

  @Override
  public ClientHttpResponse execute() throws IOException {
    // The address of an HttpURLConnection changes with each redirect.
    URI first = request.getURI();
    Permit permit = breaker.acquire(request);
    return BreakerInterceptor.exchange(request, permit, response -> isRedirected(first, response), () -> {
      if (body != null && request instanceof StreamingHttpOutputMessage streaming) {
        streaming.setBody(new ObservedUpload(body, permit));
      } else if (body != null) {
        new ObservedUpload(body, permit).writeTo(request.getBody());
      }
      return request.execute();
    });
  }

  /** Returns whether the client has gone on to another host, which also has another service's name. */
  private boolean isRedirected(URI first, ClientHttpResponse response) {
    URI last = Redirects.lastAddress(request, response).orElse(first);
    return !BreakerInterceptor.hostName(last).equals(BreakerInterceptor.hostName(first))
        && !serviceAt(last).equals(serviceAt(first));
  }

  private String serviceAt(URI address) {
    return breaker.serviceName(new HttpRequestWrapper(request) {
      @Override
      public URI getURI() {
        return address;
      }
    });
  }
}
