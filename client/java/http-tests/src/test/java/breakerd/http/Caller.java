package breakerd.http;

import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;

/** One HTTP client, as the tests of all adapters see it. */
interface Caller extends Closeable {
  enum Mode { PLAIN, GUARDED, BALANCED }

  /** The client's own resolver gives these addresses for every name. A proxy port of zero is no proxy. */
  record Settings(Mode mode, List<InetAddress> addresses, int proxyPort, Duration timeout) {}

  interface Source {
    void writeTo(OutputStream out) throws IOException;
  }

  record Reply(int status, List<String> headers, InputStream body, Closeable response) implements Closeable {
    String text() throws IOException {
      try (response) {
        List<String> stable = headers.stream().filter(header -> !header.startsWith("Date")).sorted().toList();
        return status + " " + stable + " " + new String(body.readAllBytes(), StandardCharsets.UTF_8);
      }
    }

    @Override
    public void close() throws IOException {
      response.close();
    }
  }

  /** The source may be null. {@code started} gets an action that cancels the request. */
  Reply send(String method, String url, Source source, Consumer<Runnable> started) throws IOException;

  /** Sets the read timeout of the latest response. Later requests have the usual one. */
  void limitReads(Duration timeout) throws IOException;

  default Reply get(String url) throws IOException {
    return send("GET", url, null, cancel -> {});
  }

  /** Sends a request that the client cannot retry. */
  default String post(String url) throws IOException {
    return send("POST", url, out -> out.write('a'), cancel -> {}).text();
  }

  default int status(String url) throws IOException {
    return Integer.parseInt(get(url).text().substring(0, 3));
  }
}
