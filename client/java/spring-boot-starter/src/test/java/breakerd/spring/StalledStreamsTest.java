package breakerd.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestClientException;

@Timeout(120)
class StalledStreamsTest {
  private static final int TIMEOUT_MILLIS = 2000;

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void stallsBeforeAndAfterDataAreTimeouts(boolean usesHttpClient) throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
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
    JdkClientHttpRequestFactory jdk = new JdkClientHttpRequestFactory();
    jdk.setReadTimeout(TIMEOUT_MILLIS);
    SimpleClientHttpRequestFactory simple = new SimpleClientHttpRequestFactory();
    simple.setReadTimeout(TIMEOUT_MILLIS);
    FakeBreakerClient fake = new FakeBreakerClient();
    RestClient http = RestClient.builder().baseUrl("http://127.0.0.1:" + server.getAddress().getPort())
        .requestFactory(new BreakerInterceptor(fake, request -> "model").around(usesHttpClient ? jdk : simple)).build();
    try {
      for (int call = 0; call < 5; call++) {
        read(http, "/whole");
      }
      assertThrows(RestClientException.class, () -> read(http, "/silent"));
      assertThrows(RestClientException.class, () -> read(http, "/first"));
    } finally {
      server.stop(0);
    }
    assertEquals(List.of(Result.SUCCESS, Result.TIMEOUT, Result.TIMEOUT),
        fake.outcomes("model").stream().skip(4).map(Outcome::result).toList());
  }

  private static void read(RestClient http, String path) {
    http.get().uri(path).exchange((request, response) -> response.getBody().readAllBytes());
  }
}
