package breakerd.internal.http;

import static breakerd.internal.http.CoreAccess.core;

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
import java.util.function.Function;

/** Ends the call of a successful response when its body is read, closed or dropped. Applications do not need this class. */
public final class BodyWatch {
  private static final long IMMEDIATE_NANOS = 100_000_000;

  private final Permit permit;

  /** Null unless the response is a stream. */
  private final OpenStream stream;

  private final Function<Throwable, Outcome> classify;
  private final Consumer<Outcome> end;
  private final Cleaner.Cleanable abandon;
  private volatile boolean isClosed;

  /** When the latest read ended. */
  private volatile long pausedAt = System.nanoTime();

  /** Takes the response of a stream, or one that the permit has already seen. The cleaner ends the call of a dropped body. */
  public BodyWatch(Permit permit, boolean isStream, Function<Throwable, Outcome> classify, Cleaner cleaner) {
    this(permit, isStream, classify, cleaner, outcome -> {});
  }

  BodyWatch(Permit permit, boolean isStream, Function<Throwable, Outcome> classify, Cleaner cleaner, Consumer<Outcome> first) {
    this.permit = permit;
    stream = isStream ? core().openStream(permit) : null;
    this.classify = classify;
    // The cleaner must not refer to this object.
    Consumer<Outcome> report = first.andThen(stream == null ? permit::report : stream::end);
    end = report;
    abandon = cleaner.register(this, () -> report.accept(Outcome.ABANDONED));
  }

  /** Returns a stream whose reads are observed. */
  public InputStream around(InputStream body) {
    return new Body(body);
  }

  /** Records that the caller closes the body. */
  public void noteClosed() {
    abandon.clean();
    isClosed = true;
  }

  /** Runs a read. The result -1 is the end of the body. */
  public <T> T observe(Action<T, IOException> read) throws IOException {
    long began = System.nanoTime();
    if (stream == null) {
      permit.reading();
    } else {
      core().beginRead(stream);
    }
    try {
      T result = read.run();
      if (stream == null) {
        core().noteHeard(permit);
      }
      if (result instanceof Number count && count.longValue() == -1) {
        end.accept(Outcome.SUCCESS);
      } else if (stream != null && result instanceof Number) {
        stream.received();
      } else if (stream != null) {
        core().endRead(stream);
      }
      return result;
    } catch (IOException | RuntimeException error) {
      boolean isLate = !isClosed && hasExpiredBefore(began, error);
      if (isClosed || isLate) {
        permit.blameCaller(error);
      }
      end.accept(!isLate ? classify.apply(error) : stream == null ? Outcome.SUCCESS : Outcome.ABANDONED);
      throw error;
    } finally {
      pausedAt = System.nanoTime();
      if (stream == null) {
        permit.received();
      }
      Reference.reachabilityFence(this);
    }
  }

  /** Returns whether a read failed because a timer had run out while the caller was not reading. */
  private boolean hasExpiredBefore(long readBegan, Exception error) {
    boolean isImmediate = System.nanoTime() - readBegan < Math.min(readBegan - pausedAt, IMMEDIATE_NANOS);
    return isImmediate && classify.apply(error).result() == Outcome.Result.TIMEOUT;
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
      return length == 0 ? in.read(buffer, offset, 0) : observe(() -> in.read(buffer, offset, length));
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
