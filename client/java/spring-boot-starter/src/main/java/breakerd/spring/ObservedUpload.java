package breakerd.spring;

import breakerd.Outcome;
import breakerd.Permit;
import java.io.IOException;
import java.io.OutputStream;
import org.springframework.http.StreamingHttpOutputMessage.Body;

/** The body of a request. The pauses and the exceptions of its source are the caller's. */
record ObservedUpload(Body source, Permit permit) implements Body {
  private interface Write {
    void run() throws IOException;
  }

  @Override
  public void writeTo(OutputStream connection) throws IOException {
    Sink sink = new Sink(connection);
    permit.producing(true);
    try {
      source.writeTo(sink);
    } catch (IOException | RuntimeException error) {
      if (!sink.hasFailed) {
        permit.blameCaller(error);
        permit.report(Outcome.CANCELLED);
      }
      throw error;
    } finally {
      if (!sink.hasFailed) {
        permit.producing(false);
      }
    }
  }

  @Override
  public boolean repeatable() {
    return source.repeatable();
  }

  private final class Sink extends OutputStream {
    private final OutputStream connection;
    private boolean hasFailed;

    Sink(OutputStream connection) {
      this.connection = connection;
    }

    @Override
    public void write(int value) throws IOException {
      observe(() -> connection.write(value));
    }

    @Override
    public void write(byte[] buffer, int offset, int length) throws IOException {
      observe(() -> connection.write(buffer, offset, length));
    }

    @Override
    public void flush() throws IOException {
      observe(connection::flush);
    }

    @Override
    public void close() throws IOException {
      observe(connection::close);
    }

    private void observe(Write write) throws IOException {
      if (hasFailed) {
        write.run();
        return;
      }
      permit.producing(false);
      try {
        write.run();
      } catch (IOException | RuntimeException error) {
        hasFailed = true;
        throw error;
      }
      permit.producing(true);
    }
  }
}
