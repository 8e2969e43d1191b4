package breakerd.okhttp;

import breakerd.internal.http.BodyWatch;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.UploadWatch;
import java.io.IOException;
import java.util.concurrent.atomic.AtomicBoolean;
import okhttp3.Interceptor.Chain;
import okhttp3.MediaType;
import okhttp3.Request;
import okhttp3.RequestBody;
import okhttp3.Response;
import okhttp3.ResponseBody;
import okio.Buffer;
import okio.BufferedSink;
import okio.BufferedSource;
import okio.ForwardingSink;
import okio.ForwardingSource;
import okio.Okio;
import okio.Source;

/** Connects OkHttp's bodies to the library's observers. */
final class Bodies {
  private Bodies() {}

  static boolean hasBody(Response response) {
    return response.code() != 101 && response.body() != null && response.body().contentLength() != 0;
  }

  static Response observed(Response response, BodyWatch watch) {
    return withSource(response, new ForwardingSource(response.body().source()) {
      @Override
      public long read(Buffer sink, long count) throws IOException {
        return watch.observe(() -> super.read(sink, count));
      }

      @Override
      public void close() throws IOException {
        watch.noteClosed();
        super.close();
      }
    });
  }

  /** Runs an action once, when the body no longer needs its connection. That may be long before it is closed. */
  static Response whenEnded(Response response, Runnable action) {
    if (!hasBody(response)) {
      action.run();
      return response;
    }
    return withSource(response, new ForwardingSource(response.body().source()) {
      private final AtomicBoolean hasEnded = new AtomicBoolean();
      private long unread = response.body().contentLength();

      @Override
      public long read(Buffer sink, long count) throws IOException {
        long read = super.read(sink, count);
        unread -= Math.max(read, 0);
        if (read == -1 || unread == 0) {
          end();
        }
        return read;
      }

      @Override
      public void close() throws IOException {
        end();
        super.close();
      }

      private void end() {
        if (!hasEnded.getAndSet(true)) {
          action.run();
        }
      }
    });
  }

  static Response withSource(Response response, Source source) {
    return response.newBuilder().body(new Download(response.body(), Okio.buffer(source))).build();
  }

  /** The last network interceptor, so that the others see the application's own body. */
  static Response upload(Chain chain) throws IOException {
    Request request = chain.request();
    HttpCall call = HttpCall.current();
    boolean isObserved = call != null && request.body() != null && !request.body().isDuplex();
    return chain.proceed(
        isObserved ? request.newBuilder().method(request.method(), new Upload(request.body(), call.upload())).build() : request);
  }

  /** Asks for the media type only on demand, because OkHttp parses it each time. */
  private static final class Download extends ResponseBody {
    private final ResponseBody original;
    private final BufferedSource source;

    Download(ResponseBody original, BufferedSource source) {
      this.original = original;
      this.source = source;
    }

    @Override
    public MediaType contentType() {
      return original.contentType();
    }

    @Override
    public long contentLength() {
      return original.contentLength();
    }

    @Override
    public BufferedSource source() {
      return source;
    }
  }

  private static final class Upload extends RequestBody {
    private final RequestBody source;
    private final UploadWatch watch;

    Upload(RequestBody source, UploadWatch watch) {
      this.source = source;
      this.watch = watch;
    }

    @Override
    public MediaType contentType() {
      return source.contentType();
    }

    @Override
    public long contentLength() throws IOException {
      return source.contentLength();
    }

    @Override
    public boolean isOneShot() {
      return source.isOneShot();
    }

    @Override
    public void writeTo(BufferedSink connection) throws IOException {
      BufferedSink sink = Okio.buffer(new ForwardingSink(connection) {
        @Override
        public void write(Buffer data, long count) throws IOException {
          watch.send(() -> connection.write(data, count));
          watch.send(connection::emit);
        }

        @Override
        public void flush() throws IOException {
          watch.send(connection::flush);
        }

        @Override
        public void close() throws IOException {
          watch.send(connection::close);
        }
      });
      watch.produce(() -> {
        source.writeTo(sink);
        sink.close();
      });
    }
  }
}
