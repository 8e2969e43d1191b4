package breakerd.spring;

import breakerd.Action;
import breakerd.OpenStream;
import breakerd.Outcome;
import breakerd.Permit;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ref.Cleaner;
import java.lang.ref.Reference;
import java.util.Objects;
import java.util.function.Consumer;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.client.ClientHttpResponse;

/** A successful response that ends its call when it is read, closed or dropped. */
final class ObservedResponse implements ClientHttpResponse {
  private static final Cleaner DROPPED = Cleaner.create();
  private static final long IMMEDIATE_NANOS = 100_000_000;

  private final ClientHttpResponse response;
  private final Permit permit;
  /** Null unless the response is a stream. */
  private final OpenStream stream;
  private final Consumer<Outcome> end;
  private final Cleaner.Cleanable abandon;
  private volatile boolean isClosed;
  /** When the latest read ended. */
  private volatile long pausedAt = System.nanoTime();

  ObservedResponse(ClientHttpResponse response, Permit permit, OpenStream stream) {
    this.response = response;
    this.permit = permit;
    this.stream = stream;
    // The cleaner must not refer to this response.
    Consumer<Outcome> report = stream == null ? permit::report : stream::end;
    end = report;
    abandon = DROPPED.register(this, () -> report.accept(Outcome.ABANDONED));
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
    InputStream body = observe(response::getBody);
    return body == null ? null : new Body(body);
  }

  @Override
  public void close() {
    noteClosed();
    response.close();
  }

  private void noteClosed() {
    abandon.clean();
    isClosed = true;
  }

  private <T> T observe(Action<T, IOException> read) throws IOException {
    long began = System.nanoTime();
    permit.reading();
    try {
      T result = read.run();
      if (result instanceof Integer count && count == -1) {
        end.accept(Outcome.SUCCESS);
      } else if (stream != null && result instanceof Number) {
        stream.received();
      }
      return result;
    } catch (IOException | RuntimeException error) {
      boolean isLate = !isClosed && hasExpiredBefore(began, error);
      if (isClosed || isLate) {
        permit.blameCaller(error);
      }
      end.accept(isLate && stream == null ? Outcome.SUCCESS : HttpOutcomes.ofBrokenBody(error));
      throw error;
    } finally {
      pausedAt = System.nanoTime();
      permit.received();
      Reference.reachabilityFence(this);
    }
  }

  /** Returns whether a read failed because a timer had run out while the caller was not reading. */
  private boolean hasExpiredBefore(long readBegan, Exception error) {
    boolean isImmediate = System.nanoTime() - readBegan < Math.min(readBegan - pausedAt, IMMEDIATE_NANOS);
    return isImmediate && HttpOutcomes.ofBrokenBody(error).result() == Outcome.Result.TIMEOUT;
  }

  private final class Body extends FilterInputStream {
    Body(InputStream source) {
      super(source);
    }

    @Override
    public int read() throws IOException {
      return observe(in::read);
    }

    @Override
    public int read(byte[] buffer, int offset, int length) throws IOException {
      // The caller's mistake must not count as a broken body.
      Objects.checkFromIndexSize(offset, length, buffer.length);
      return observe(() -> in.read(buffer, offset, length));
    }

    @Override
    public long skip(long count) throws IOException {
      return observe(() -> in.skip(count));
    }

    @Override
    public void close() throws IOException {
      noteClosed();
      in.close();
    }
  }
}
