package breakerd.kafka;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** An HTTP service and its client. It answers the order "invalid" with 400, and "poison" with 500, as in an outage. */
final class Payments {
  volatile int callsPerSecond = Integer.MAX_VALUE;

  /** The service is down once it has charged this many orders. */
  volatile int downAfter = Integer.MAX_VALUE;

  private final HttpClient http = HttpClient.newHttpClient();
  private final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
  private final List<Call> calls = new ArrayList<>();
  private long second;
  private int used;

  enum Answer { CHARGED, CHECKED, INVALID, CRASHED, THROTTLED, DOWN }

  private record Call(String order, Answer answer) {}

  Payments() throws IOException {
    server.createContext("/", this::serve);
    server.start();
  }

  HttpResponse<Void> charge(String order) throws IOException, InterruptedException {
    URI uri = URI.create("http://127.0.0.1:" + server.getAddress().getPort() + "/" + order);
    return http.send(HttpRequest.newBuilder(uri).timeout(Broker.POLL_INTERVAL).build(), HttpResponse.BodyHandlers.discarding());
  }

  HttpResponse<Void> check() throws IOException, InterruptedException {
    return charge("dry-run");
  }

  synchronized List<String> orders(Answer answer) {
    return calls.stream().filter(call -> call.answer() == answer).map(Call::order).toList();
  }

  private synchronized void serve(HttpExchange exchange) throws IOException {
    String order = exchange.getRequestURI().getPath().substring(1);
    Answer answer = decide(order);
    calls.add(new Call(order, answer));
    exchange.sendResponseHeaders(switch (answer) {
      case CHARGED, CHECKED -> 200;
      case INVALID -> 400;
      case THROTTLED -> 429;
      case CRASHED, DOWN -> 500;
    }, -1);
    exchange.close();
  }

  private Answer decide(String order) {
    if (orders(Answer.CHARGED).size() >= downAfter) {
      return Answer.DOWN;
    }
    long now = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime());
    used = now == second ? used + 1 : 1;
    second = now;
    return used > callsPerSecond ? Answer.THROTTLED : switch (order) {
      case "dry-run" -> Answer.CHECKED;
      case "invalid" -> Answer.INVALID;
      case "poison" -> Answer.CRASHED;
      default -> Answer.CHARGED;
    };
  }

  void stop() {
    server.stop(0);
  }
}
