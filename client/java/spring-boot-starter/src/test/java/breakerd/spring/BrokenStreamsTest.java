package breakerd.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.testing.StoppedClock;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.web.client.RestClient;

@Tag("system")
@StoppedClock
class BrokenStreamsTest {
  @Test
  void streamsThatKeepBreakingAreFailures() throws IOException {
    Semaphore hasRead = new Semaphore(0);
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", exchange -> {
      exchange.getResponseHeaders().set("Content-Type", "text/event-stream");
      exchange.sendResponseHeaders(200, 0);
      exchange.getResponseBody().write('a');
      exchange.getResponseBody().flush();
      hasRead.acquireUninterruptibly();
      if (exchange.getRequestURI().getPath().equals("/cut")) {
        throw new IOException();
      }
      exchange.close();
    });
    server.start();
    FakeBreakerClient fake = new FakeBreakerClient();
    RestClient http = RestClient.builder().baseUrl("http://127.0.0.1:" + server.getAddress().getPort())
        .requestFactory(new BreakerInterceptor(fake, request -> "model").around(new JdkClientHttpRequestFactory())).build();
    try {
      for (String path : List.of("/cut", "/cut", "/cut", "/whole", "/cut")) {
        assertEquals(path, http.get().uri(path).exchange((request, response) -> {
          assertEquals('a', response.getBody().read());
          hasRead.release();
          try {
            response.getBody().readAllBytes();
            return "/whole";
          } catch (IOException broken) {
            return "/cut";
          }
        }));
      }
    } finally {
      hasRead.release();
      server.stop(0);
    }
    assertEquals(List.of("", "", "stream_broken", "", ""), fake.outcomes("model").stream().map(Outcome::kind).toList());
  }
}
