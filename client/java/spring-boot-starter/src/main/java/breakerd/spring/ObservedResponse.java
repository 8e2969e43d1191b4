package breakerd.spring;

import breakerd.Action;
import breakerd.Outcome;
import breakerd.Permit;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.client.ClientHttpResponse;

/** A response that ends its call when it is read or closed. */
record ObservedResponse(ClientHttpResponse response, Permit permit) implements ClientHttpResponse {
  /** Classifies an error of the transport. */
  static Outcome failure(Throwable error, String kind) {
    Outcome found = Outcome.ofException(error);
    return found.result() == Outcome.Result.FAILURE
        ? new Outcome(found.result(), kind, found.ownFault(), found.retryAfter(), found.classes())
        : found;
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
    permit.reading();
    return new FilterInputStream(observe(response::getBody)) {
      @Override
      public int read() throws IOException {
        return observe(in::read);
      }

      @Override
      public int read(byte[] buffer, int offset, int length) throws IOException {
        return observe(() -> in.read(buffer, offset, length));
      }

      @Override
      public void close() throws IOException {
        permit.report(Outcome.SUCCESS);
        in.close();
      }
    };
  }

  @Override
  public void close() {
    permit.report(Outcome.SUCCESS);
    response.close();
  }

  private <T> T observe(Action<T, IOException> read) throws IOException {
    try {
      T result = read.run();
      if (result.equals(-1)) {
        permit.report(Outcome.SUCCESS);
      }
      return result;
    } catch (IOException error) {
      permit.report(failure(error, "connection_closed"));
      throw error;
    }
  }
}
