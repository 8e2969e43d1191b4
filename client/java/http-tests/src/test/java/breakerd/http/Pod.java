package breakerd.http;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.zip.GZIPOutputStream;
import okhttp3.tls.HandshakeCertificates;
import okhttp3.tls.HeldCertificate;

/** An HTTP/1.1 server on a loopback address. The path selects its behaviour. */
final class Pod implements AutoCloseable {
  private static final HeldCertificate CERTIFICATE = new HeldCertificate.Builder().addSubjectAlternativeName("shop.test").build();
  static final HandshakeCertificates TLS = new HandshakeCertificates.Builder()
      .heldCertificate(CERTIFICATE).addTrustedCertificate(CERTIFICATE.certificate()).build();
  private static final Set<Integer> USED_PORTS = ConcurrentHashMap.newKeySet();

  final List<String> requests = new CopyOnWriteArrayList<>();
  final Set<InetSocketAddress> connections = ConcurrentHashMap.newKeySet();

  /** Gets a permit when a request starts to hang. */
  final Semaphore hanging = new Semaphore(0);

  /** Lets a hanging request or a stream continue. */
  final Semaphore resume = new Semaphore(0);

  volatile boolean isSick;

  private final Set<String> seen = ConcurrentHashMap.newKeySet();
  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final HttpServer server;

  Pod(String address, int port, boolean isSecure) throws IOException {
    server = bind(new InetSocketAddress(address, port), isSecure);
    if (server instanceof HttpsServer secure) {
      secure.setHttpsConfigurator(new HttpsConfigurator(TLS.sslContext()));
    }
    server.setExecutor(threads);
    server.createContext("/", exchange -> {
      try {
        answer(exchange);
        exchange.close();
      } catch (InterruptedException stopped) {
        throw new IOException(stopped);
      }
    });
    // A request that its caller gives up may arrive at any later time, so it is not recorded.
    server.createContext("/void", HttpExchange::close);
    server.start();
  }

  /** The process has one balancer, so a service with an earlier test's port would inherit its state. */
  private static HttpServer bind(InetSocketAddress local, boolean isSecure) throws IOException {
    while (true) {
      HttpServer bound = isSecure ? HttpsServer.create(local, 0) : HttpServer.create(local, 0);
      if (local.getPort() != 0 || USED_PORTS.add(bound.getAddress().getPort())) {
        return bound;
      }
      // Only a started server releases its socket.
      bound.start();
      bound.stop(0);
    }
  }

  InetSocketAddress address() {
    return server.getAddress();
  }

  String url(String path) {
    return (server instanceof HttpsServer ? "https://" : "http://") + service() + path;
  }

  String service() {
    return "shop.test:" + address().getPort();
  }

  String instance() {
    return address().getAddress().getHostAddress() + ":" + address().getPort();
  }

  /** Forgets the requests, so that a twin meets the same behaviour. */
  void reset() {
    requests.clear();
    seen.clear();
    connections.clear();
  }

  @Override
  public void close() {
    threads.shutdownNow();
    server.stop(0);
  }

  private void answer(HttpExchange exchange) throws IOException, InterruptedException {
    String body = new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8);
    Map<String, List<String>> headers = new TreeMap<>(exchange.getRequestHeaders());
    requests.add(exchange.getRequestMethod() + " " + exchange.getRequestURI() + " " + headers + " " + body);
    connections.add(exchange.getRemoteAddress());
    String path = isSick ? "/status" : exchange.getRequestURI().getPath();
    String query = isSick ? "500" : exchange.getRequestURI().getQuery();
    boolean isFirst = seen.add(path);
    switch (path) {
      case "/status" -> send(exchange, Integer.parseInt(query), "status " + query);
      case "/redirect" -> send(with(exchange, "Location", query), 302, "moved");
      case "/cached" -> send(with(exchange, "Cache-Control", "max-age=600"), 200, "cached");
      case "/busy-once" -> send(with(exchange, "Retry-After", "0"), isFirst ? 503 : 200, "busy once");
      case "/drop" -> throw new IOException("drops the connection");
      case "/drop-once" -> {
        if (isFirst) {
          throw new IOException("drops the connection");
        }
        send(exchange, 200, "dropped once");
      }
      case "/hang" -> {
        hanging.release();
        resume.acquire();
      }
      case "/truncated" -> {
        exchange.sendResponseHeaders(200, 100);
        write(exchange.getResponseBody(), "short");
        throw new IOException("drops the connection");
      }
      case "/gzip" -> {
        with(exchange, "Content-Encoding", "gzip").sendResponseHeaders(200, 0);
        try (OutputStream packed = new GZIPOutputStream(exchange.getResponseBody())) {
          write(packed, "unpacked");
        }
      }
      case "/stream" -> {
        with(exchange, "Content-Type", query).sendResponseHeaders(200, 0);
        write(exchange.getResponseBody(), "first");
        resume.acquire();
        write(exchange.getResponseBody(), "second");
      }
      case "/events" -> {
        with(exchange, "Content-Type", "text/event-stream").sendResponseHeaders(200, 0);
        write(exchange.getResponseBody(), query.equals("silent") ? "" : "first");
        if (!query.equals("whole")) {
          resume.acquire();
        }
      }
      default -> send(exchange, 200, "ok " + body);
    }
  }

  private static HttpExchange with(HttpExchange exchange, String header, String value) {
    exchange.getResponseHeaders().set(header, value);
    return exchange;
  }

  private static void send(HttpExchange exchange, int status, String body) throws IOException {
    boolean isEmpty = status == 204 || exchange.getRequestMethod().equals("HEAD");
    exchange.sendResponseHeaders(status, isEmpty ? -1 : body.length());
    if (!isEmpty) {
      write(exchange.getResponseBody(), body);
    }
  }

  private static void write(OutputStream out, String text) throws IOException {
    out.write(text.getBytes(StandardCharsets.UTF_8));
    out.flush();
  }
}
