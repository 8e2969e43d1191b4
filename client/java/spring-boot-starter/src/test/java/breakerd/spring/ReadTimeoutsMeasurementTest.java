package breakerd.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.Service;
import breakerd.internal.base.Threads;
import java.io.IOException;
import java.io.InputStream;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClientException;

/** The rules of {@link StalledStreamsTest} with the clients' own timers. The headers must arrive within the read timeout. */
@Tag("measurement")
class ReadTimeoutsMeasurementTest {
  private static final Duration TIMEOUT = Duration.ofSeconds(2);

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service model = fake.service("model");
  private final BreakerInterceptor breaker = new BreakerInterceptor(fake, request -> "model");
  private final EventServer server = new EventServer();

  ReadTimeoutsMeasurementTest() throws IOException {}

  @AfterEach
  void stop() {
    server.close();
  }

  private List<Result> results() {
    return fake.outcomes("model").stream().map(Outcome::result).toList();
  }

  private ClientHttpRequestFactory impatient(boolean usesHttpClient) {
    JdkClientHttpRequestFactory jdk = new JdkClientHttpRequestFactory();
    jdk.setReadTimeout(TIMEOUT);
    SimpleClientHttpRequestFactory simple = new SimpleClientHttpRequestFactory();
    simple.setReadTimeout(TIMEOUT);
    return breaker.around(usesHttpClient ? jdk : simple);
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void stallsBeforeAndAfterDataAreTimeouts(boolean usesHttpClient) {
    ClientHttpRequestFactory factory = impatient(usesHttpClient);
    for (int call = 0; call < 5; call++) {
      server.read(factory, "/whole");
    }
    assertThrows(RestClientException.class, () -> server.read(factory, "/silent"));
    assertThrows(RestClientException.class, () -> server.read(factory, "/first"));
    assertEquals(List.of(Result.SUCCESS, Result.TIMEOUT, Result.TIMEOUT), results().subList(4, results().size()));
  }

  @Test
  void readTimeoutCountsOnlyIfTheCallerIsReading() {
    server.stallAt("/stalled", 200);
    var reading = server.get(impatient(true), "/stalled");
    assertEquals("fallback", model.execute(() -> reading.retrieve().body(String.class), error -> "fallback"));
    var pausing = server.get(impatient(true), "/stalled");
    assertThrows(RestClientException.class, () -> model.execute(() -> pausing.exchange((request, response) -> {
      InputStream body = response.getBody();
      Threads.sleep(TIMEOUT.plusMillis(500).toNanos());
      return body.read();
    }), error -> 0));
    assertEquals(List.of(Result.TIMEOUT, Result.SUCCESS), results());
  }

  @Test
  void readTimeoutEndsTheStalledBodyOfAnError() {
    server.stallAt("/stalled", 503);
    assertThrows(HttpServerErrorException.class, () -> server.get(impatient(true), "/stalled").retrieve().body(String.class));
    assertEquals(List.of("http_503"), fake.outcomes("model").stream().map(Outcome::kind).toList());
  }
}
