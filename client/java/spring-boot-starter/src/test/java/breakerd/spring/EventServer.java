package breakerd.spring;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.web.client.RestClient;

/** Sends an event stream that stalls before its first byte at /silent, and after it at /first. It ends at /whole. */
final class EventServer implements AutoCloseable {
  private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);

  EventServer() throws IOException {
    server.createContext("/", exchange -> {
      String path = exchange.getRequestURI().getPath();
      exchange.getResponseHeaders().set("Content-Type", "text/event-stream");
      exchange.sendResponseHeaders(200, 0);
      exchange.getResponseBody().write(new byte[path.equals("/silent") ? 0 : 1]);
      exchange.getResponseBody().flush();
      if (path.equals("/whole")) {
        exchange.close();
      }
    });
    server.start();
  }

  /** Adds a path with this status and a plain body that never arrives. */
  void stallAt(String path, int status) {
    server.createContext(path, exchange -> {
      exchange.sendResponseHeaders(status, 0);
      exchange.getResponseBody().flush();
    });
  }

  RestClient.RequestHeadersSpec<?> get(ClientHttpRequestFactory factory, String path) {
    return RestClient.builder().requestFactory(factory).build().get()
        .uri("http://127.0.0.1:" + server.getAddress().getPort() + path);
  }

  void read(ClientHttpRequestFactory factory, String path) {
    get(factory, path).exchange((request, response) -> response.getBody().readAllBytes());
  }

  @Override
  public void close() {
    server.stop(0);
  }
}
