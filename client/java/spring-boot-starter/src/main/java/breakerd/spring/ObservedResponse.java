package breakerd.spring;

import breakerd.Permit;
import breakerd.internal.http.BodyWatch;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ref.Cleaner;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.client.ClientHttpResponse;

/** A successful response that ends its call when it is read, closed or dropped. */
final class ObservedResponse implements ClientHttpResponse {
  private static final Cleaner DROPPED = Cleaner.create();

  private final ClientHttpResponse response;
  private final BodyWatch watch;

  ObservedResponse(ClientHttpResponse response, Permit permit, boolean isStream) {
    this.response = response;
    watch = new BodyWatch(permit, isStream, HttpOutcomes::ofBrokenBody, DROPPED);
  }

  @Override
  public HttpStatusCode getStatusCode() throws IOException {
    return response.getStatusCode();
  }

  @Override
  public String getStatusText() throws IOException {
    return response.getStatusText();
  }

  @Override
  public HttpHeaders getHeaders() {
    return response.getHeaders();
  }

  @Override
  public InputStream getBody() throws IOException {
    InputStream body = watch.observe(response::getBody);
    return body == null ? null : watch.around(body);
  }

  @Override
  public void close() {
    watch.noteClosed();
    response.close();
  }
}
