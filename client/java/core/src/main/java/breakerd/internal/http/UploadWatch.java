package breakerd.internal.http;

import static breakerd.internal.http.CoreAccess.core;

import breakerd.Outcome;
import breakerd.Permit;
import java.io.IOException;
import java.io.OutputStream;

/**
 * Observes one transfer of a request's body. The pauses and the exceptions of its source are the caller's. Applications do not
 * need this class.
 */
public final class UploadWatch {
  private final Permit permit;
  private boolean hasFailed;

  /** A step of the transfer. */
  public interface Write {
    /** Runs the step. */
    void run() throws IOException;
  }

  /** Observes a transfer of this permit's call. */
  public UploadWatch(Permit permit) {
    this.permit = permit;
  }

  /** Runs the source, whose writes must go through {@link #send} or {@link #around}. */
  public void produce(Write source) throws IOException {
    permit.producing(true);
    try {
      source.run();
    } catch (IOException | RuntimeException error) {
      if (!hasFailed) {
        permit.blameCaller(error);
        permit.report(Outcome.CANCELLED);
      }
      throw error;
    } finally {
      if (!hasFailed) {
        permit.producing(false);
      }
    }
  }

  /** Runs a write to the connection. */
  public void send(Write write) throws IOException {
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
    core().noteHeard(permit);
    permit.producing(true);
  }

  /** Returns a stream whose writes are observed. */
  public OutputStream around(OutputStream connection) {
    return new OutputStream() {
      @Override
      public void write(int value) throws IOException {
        send(() -> connection.write(value));
      }

      @Override
      public void write(byte[] buffer, int offset, int length) throws IOException {
        send(() -> connection.write(buffer, offset, length));
      }

      @Override
      public void flush() throws IOException {
        send(connection::flush);
      }

      @Override
      public void close() throws IOException {
        send(connection::close);
      }
    };
  }
}
