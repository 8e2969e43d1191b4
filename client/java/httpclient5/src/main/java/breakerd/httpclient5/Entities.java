package breakerd.httpclient5;

import breakerd.internal.http.BodyWatch;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.UploadWatch;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.util.Objects;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpEntity;
import org.apache.hc.core5.http.HttpMessage;
import org.apache.hc.core5.http.HttpRequest;
import org.apache.hc.core5.http.io.EofSensorInputStream;
import org.apache.hc.core5.http.io.EofSensorWatcher;
import org.apache.hc.core5.http.io.entity.HttpEntityWrapper;

/** Connects the client's entities to the library's observers. */
final class Entities {
  private Entities() {}

  static String header(HttpMessage message, String name) {
    Header header = message.getFirstHeader(name);
    return header == null ? null : header.getValue();
  }

  static boolean hasBody(ClassicHttpResponse response) {
    return response.getEntity() != null && response.getEntity().isStreaming() && response.getEntity().getContentLength() != 0;
  }

  static void observeDownload(ClassicHttpResponse response, BodyWatch watch) {
    response.setEntity(new Download(response.getEntity(), watch));
  }

  static void observeUpload(HttpRequest request) {
    if (request instanceof ClassicHttpRequest classic && classic.getEntity() != null && HttpCall.current() != null) {
      classic.setEntity(new Upload(classic.getEntity(), HttpCall.current().upload()));
    }
  }

  static void restoreUpload(ClassicHttpRequest request) {
    if (request.getEntity() instanceof Upload upload) {
      request.setEntity(upload.source);
    }
  }

  private static final class Upload extends HttpEntityWrapper {
    private final HttpEntity source;
    private final UploadWatch watch;

    Upload(HttpEntity source, UploadWatch watch) {
      super(source);
      this.source = source;
      this.watch = watch;
    }

    @Override
    public void writeTo(OutputStream connection) throws IOException {
      watch.produce(() -> source.writeTo(watch.around(connection)));
    }
  }

  private static final class Download extends HttpEntityWrapper {
    private final BodyWatch watch;

    Download(HttpEntity source, BodyWatch watch) {
      super(source);
      this.watch = watch;
    }

    /** Applications cast the stream to abort a download without reading the rest. */
    @Override
    public InputStream getContent() throws IOException {
      InputStream content = watch.observe(super::getContent);
      InputStream observed = watch.around(content);
      return content instanceof EofSensorInputStream own ? new EofSensorInputStream(observed, new Abort(own, watch)) : observed;
    }

    @Override
    public void writeTo(OutputStream out) throws IOException {
      try (InputStream content = getContent()) {
        content.transferTo(Objects.requireNonNullElseGet(out, OutputStream::nullOutputStream));
      }
    }

    @Override
    public void close() throws IOException {
      watch.noteClosed();
      super.close();
    }
  }

  private record Abort(EofSensorInputStream content, BodyWatch watch) implements EofSensorWatcher {
    @Override
    public boolean eofDetected(InputStream observed) {
      return true;
    }

    @Override
    public boolean streamClosed(InputStream observed) {
      return true;
    }

    @Override
    public boolean streamAbort(InputStream observed) throws IOException {
      watch.noteClosed();
      content.abort();
      return false;
    }
  }
}
