package breakerd.spring;

import breakerd.Permit;
import java.io.IOException;
import java.io.OutputStream;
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
    Permit permit = breaker.acquire(request);
    return BreakerInterceptor.exchange(request, permit, () -> {
      if (body != null && request instanceof StreamingHttpOutputMessage streaming) {
        streaming.setBody(new ObservedUpload(body, permit));
      } else if (body != null) {
        new ObservedUpload(body, permit).writeTo(request.getBody());
      }
      return request.execute();
    });
  }
}
