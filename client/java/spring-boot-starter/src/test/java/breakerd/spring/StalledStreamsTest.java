package breakerd.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.Service;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.io.InputStream;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClientException;

/** Bodies that stall, with read timeouts in virtual time. */
@Tag("system")
@StoppedClock
@ExtendWith(NoThreadIsLeft.class)
class StalledStreamsTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service model = fake.service("model");
  private final BreakerInterceptor breaker = new BreakerInterceptor(fake, request -> "model");
  private final EventServer server = new EventServer();

  StalledStreamsTest() throws IOException {}

  @AfterEach
  void stop() {
    server.close();
  }

  private List<Result> results() {
    return fake.outcomes("model").stream().map(Outcome::result).toList();
  }

  private ClientHttpRequestFactory stallingAtOnce(StalledReads.Stall stall) {
    return breaker.around(new StalledReads(0, stall).around(new JdkClientHttpRequestFactory()));
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void stallsBeforeAndAfterDataAreTimeouts(boolean usesHttpClient) {
    ClientHttpRequestFactory client = usesHttpClient ? new JdkClientHttpRequestFactory() : new SimpleClientHttpRequestFactory();
    for (int call = 0; call < 5; call++) {
      server.read(breaker.around(client), "/whole");
    }
    StalledReads.Stall stall = usesHttpClient ? StalledReads::closeDuringRead : StalledReads::timeOut;
    ClientHttpRequestFactory beforeData = breaker.around(new StalledReads(0, stall).around(client));
    ClientHttpRequestFactory afterData = breaker.around(new StalledReads(1, stall).around(client));
    assertThrows(RestClientException.class, () -> server.read(beforeData, "/silent"));
    assertThrows(RestClientException.class, () -> server.read(afterData, "/first"));
    assertEquals(List.of(Result.SUCCESS, Result.TIMEOUT, Result.TIMEOUT), results().subList(4, results().size()));
  }

  @Test
  void readTimeoutCountsOnlyIfTheCallerIsReading() {
    server.stallAt("/stalled", 200);
    var reading = server.get(stallingAtOnce(StalledReads::closeDuringRead), "/stalled");
    assertEquals("fallback", model.execute(() -> reading.retrieve().body(String.class), error -> "fallback"));
    var pausing = server.get(stallingAtOnce(InputStream::close), "/stalled");
    assertThrows(RestClientException.class, () -> model.execute(() -> pausing.exchange((request, response) -> {
      InputStream body = response.getBody();
      VirtualClock.advance(Duration.ofSeconds(2));
      return body.read();
    }), error -> 0));
    assertEquals(List.of(Result.TIMEOUT, Result.SUCCESS), results());
  }

  @Test
  void readTimeoutEndsTheStalledBodyOfAnError() {
    server.stallAt("/stalled", 503);
    var request = server.get(stallingAtOnce(StalledReads::closeDuringRead), "/stalled");
    assertThrows(HttpServerErrorException.class, () -> request.retrieve().body(String.class));
    assertEquals(List.of("http_503"), fake.outcomes("model").stream().map(Outcome::kind).toList());
  }

  @Test
  void closedStallIsAbandonedWithAndWithoutAnOuterGuard() throws Exception {
    server.stallAt("/stalled", 200);
    AtomicReference<InputStream> callersBody = new AtomicReference<>();
    ClientHttpRequestFactory closing = stallingAtOnce(source -> StalledReads.closeDuringRead(callersBody.get()));
    Callable<Object> call = () -> server.get(closing, "/stalled").exchange((request, response) -> {
      callersBody.set(response.getBody());
      return callersBody.get().read();
    });
    assertInstanceOf(IOException.class, assertThrows(RestClientException.class, call::call).getCause());
    assertEquals("fallback", model.call(call, error -> "fallback"));
    assertEquals(List.of(Result.ABANDONED, Result.ABANDONED), results());
  }
}
