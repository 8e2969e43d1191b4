package breakerd.spring;

import breakerd.Permit;
import breakerd.internal.http.UploadWatch;
import java.io.IOException;
import java.io.OutputStream;
import org.springframework.http.StreamingHttpOutputMessage.Body;

/** The body of a request. The pauses and the exceptions of its source are the caller's. */
record ObservedUpload(Body source, Permit permit) implements Body {
  @Override
  public void writeTo(OutputStream connection) throws IOException {
    UploadWatch watch = new UploadWatch(permit);
    watch.produce(() -> source.writeTo(watch.around(connection)));
  }

  @Override
  public boolean repeatable() {
    return source.repeatable();
  }
}
