package breakerd.http;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.http.Caller.Mode;
import breakerd.http.Caller.Reply;
import breakerd.http.Caller.Settings;
import breakerd.httpclient5.HttpClientBreaker;
import breakerd.internal.http.HttpCall;
import breakerd.spring.BreakerInterceptor;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.apache.hc.client5.http.DnsResolver;
import org.apache.hc.client5.http.HttpHostConnectException;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;
import org.apache.hc.client5.http.config.ConnectionConfig;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.client5.http.impl.DefaultHttpRequestRetryStrategy;
import org.apache.hc.client5.http.impl.cache.CachingHttpClients;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;
import org.apache.hc.client5.http.impl.io.BasicHttpClientConnectionManager;
import org.apache.hc.client5.http.impl.io.ManagedHttpClientConnectionFactory;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;
import org.apache.hc.client5.http.io.ManagedHttpClientConnection;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.ConnectionRequestTimeoutException;
import org.apache.hc.core5.http.HttpHost;
import org.apache.hc.core5.http.io.EofSensorInputStream;
import org.apache.hc.core5.http.io.entity.AbstractHttpEntity;
import org.apache.hc.core5.util.TimeValue;
import org.apache.hc.core5.util.Timeout;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.HttpComponentsClientHttpRequestFactory;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.ResourceAccessException;
import org.springframework.web.client.RestClient;

@Tag("system")
class HttpClientTest extends AdapterContract {
  private final List<ManagedHttpClientConnection> connections = new CopyOnWriteArrayList<>();

  @Override
  Caller create(Settings settings) {
    return new ApacheCaller(build(settings, builder -> builder));
  }

  /** Spring's guard has its own name, so a second count would show under either. */
  @ParameterizedTest
  @CsvSource({"true, true", "true, false", "false, true", "false, false"})
  void underSpringsGuardACallCountsOnceAndIsBalanced(boolean isInterceptor, boolean isNamed) throws Exception {
    List<Pod> pods = pods();
    String service = isNamed ? "shop" : pods.get(0).service();
    BreakerInterceptor breaker = isNamed ? new BreakerInterceptor(client, request -> service) : new BreakerInterceptor(client);
    ClientHttpRequestFactory factory = new HttpComponentsClientHttpRequestFactory(
        keep(build(new Settings(Mode.BALANCED, addresses(pods), 0, DEADLINE), builder -> builder)));
    RestClient rest = isInterceptor ? RestClient.builder().requestFactory(factory).requestInterceptor(breaker).build()
        : RestClient.builder().requestFactory(breaker.around(factory)).build();
    RestClient.RequestHeadersSpec<?> request = rest.get().uri(pods.get(0).url("/"));
    request.retrieve().body(String.class);
    inUse(pods).isSick = true;
    assertThrows(HttpServerErrorException.class, () -> request.retrieve().body(String.class));
    for (int call = 0; call < 3; call++) {
      assertEquals("ok ", request.retrieve().body(String.class));
    }
    assertEquals("success http_500 success success success", outcomes(service));
    assertTrue(client.outcomes(service).get(1).classes().contains("HttpServerErrorException"));
    assertEquals(isNamed, client.outcomes(pods.get(0).service()).isEmpty());
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void springsGuardDoesNotCountAnExcusedCall(boolean isInterceptor) throws Exception {
    Pod pod = pod();
    CloseableHttpClient http = keep(build(new Settings(Mode.BALANCED, LOOPBACK, 0, DEADLINE), HttpClientTest::withShortQueue));
    ClientHttpRequestFactory factory = new HttpComponentsClientHttpRequestFactory(http);
    BreakerInterceptor breaker = new BreakerInterceptor(client, request -> "shop");
    RestClient rest = isInterceptor ? RestClient.builder().requestFactory(factory).requestInterceptor(breaker).build()
        : RestClient.builder().requestFactory(breaker.around(factory)).build();
    Executable dropped = () -> rest.post().uri(pod.url("/drop")).body("a").retrieve().body(String.class);
    rest.get().uri(pod.url("/")).retrieve().body(String.class);
    VirtualClock.advance(IDLE);
    assertTrue(HttpCall.isExcused(assertThrows(ResourceAccessException.class, dropped)));
    assertFalse(HttpCall.isExcused(assertThrows(ResourceAccessException.class, dropped)));
    fillPool(new ApacheCaller(http), pod);
    assertInstanceOf(ConnectionRequestTimeoutException.class, assertThrows(ResourceAccessException.class, dropped).getCause());
    assertEquals("success connect", outcomes("shop"));
  }

  @Test
  void timeoutBehindHangingCallsIsAPoolTimeout() throws Exception {
    Pod pod = pod();
    Caller caller = balanced(HttpClientTest::withShortQueue);
    fillPool(caller, pod);
    assertThrows(ConnectionRequestTimeoutException.class, () -> caller.get(pod.url("/")));
    assertEquals("pool_timeout", outcomes(pod.service()));
  }

  @Test
  void strategyThatRetriesEverythingDoesNotRetryARejection() throws Exception {
    Pod first = pod();
    Pod second = pod();
    client.openBreaker(second.service());
    Caller caller = balanced(builder -> builder.setRetryStrategy(
        new DefaultHttpRequestRetryStrategy(5, TimeValue.ofMilliseconds(1), List.of(), List.of()) {}));
    assertThrows(HttpHostConnectException.class, () -> caller.get(second.url("/")));
    assertThrows(HttpHostConnectException.class, () -> caller.get(first.url("/redirect?" + second.url("/"))));
    assertEquals(2, client.rejections(second.service()));
  }

  @Test
  void callOnAClosedClientIsNoFailureOfTheService() throws Exception {
    Pod pod = pod();
    CloseableHttpClient http = build(new Settings(Mode.BALANCED, LOOPBACK, 0, DEADLINE), builder -> builder);
    Caller caller = new ApacheCaller(http);
    assertEquals(200, caller.status(pod.url("/")));
    http.close();
    assertThrows(IllegalStateException.class, () -> caller.status(pod.url("/")));
    assertEquals("success", outcomes(pod.service()));
  }

  @Test
  void cacheHitIsNeitherCountedNorRejected() throws Exception {
    Pod pod = pod();
    var pool = PoolingHttpClientConnectionManagerBuilder.create().setDnsResolver(new FixedResolver(LOOPBACK)).build();
    HttpClientBuilder caching = CachingHttpClients.custom().setConnectionManager(pool);
    Caller caller = keep(new ApacheCaller(new HttpClientBreaker(client).balance().guard(caching).build()));
    for (String path : List.of("/cached", "/cached", "/status?500")) {
      caller.status(pod.url(path));
    }
    client.openBreaker(pod.service());
    assertEquals(200, caller.status(pod.url("/cached")));
    assertEquals(0, client.rejections(pod.service()));
    assertThrows(HttpHostConnectException.class, () -> caller.get(pod.url("/")));
    assertEquals("success http_500", outcomes(pod.service()));
  }

  @Test
  void ownReuseStrategyStillApplies() throws Exception {
    Pod pod = pod();
    Caller caller = balanced(builder -> builder.setConnectionReuseStrategy((request, response, context) -> false)
        .disableRedirectHandling().disableAutomaticRetries());
    caller.status(pod.url("/"));
    caller.status(pod.url("/"));
    assertEquals(2, pod.connections.size());
    assertEquals("success success", outcomes(pod.service()));
  }

  @Test
  void timeoutBehindUnreadDownloadsDoesNotCountAndTheyCanBeAborted() throws Exception {
    Pod pod = pod();
    Caller caller = balanced(HttpClientTest::withShortQueue);
    String url = pod.url("/stream?text/plain");
    List<Reply> open = List.of(caller.get(url), caller.get(url), caller.get(url), caller.get(url));
    assertThrows(ConnectionRequestTimeoutException.class, () -> caller.get(url));
    for (Reply reply : open) {
      assertInstanceOf(EofSensorInputStream.class, reply.body()).abort();
    }
    assertEquals("success success success success", outcomes(pod.service()));
    assertEquals(200, caller.status(pod.url("/")));
  }

  @Test
  void requestWithoutALeaseBeginsNoTest() throws Exception {
    List<Pod> pods = pods().subList(0, 2);
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    Settings settings = new Settings(Mode.BALANCED, addresses(pods), 0, DEADLINE);
    Caller caller = keep(new ApacheCaller(build(settings, HttpClientTest::withShortQueue)));
    fillPool(caller, pods.get(1));
    agent.mark(out, "out", "test");
    assertThrows(ConnectionRequestTimeoutException.class, () -> caller.get(out.url("/")));
    assertEquals(List.of(), agent.lines("testing .*"));
  }

  @Test
  void testWhoseConnectionsAllFailTakesAKeptOne() throws Exception {
    List<Pod> pods = pods().subList(0, 2);
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    List<InetAddress> answer = new ArrayList<>(addresses(pods));
    Caller caller = keep(create(new Settings(Mode.BALANCED, answer, 0, DEADLINE)));
    for (Reply reply : List.of(caller.get(out.url("/")), caller.get(out.url("/")))) {
      reply.text();
    }
    out.close();
    answer.set(1, InetAddress.getByName("127.0.124.9"));
    agent.mark(out, "out", "test");
    assertTrue(caller.post(out.url("/")).endsWith("ok a"));
    assertEquals(1, agent.lines("chosen \\S+ " + out.instance() + " 1 0 failure .*").size());
  }

  /** All versions have this way to give that manager a resolver, and the recent ones deprecate it. */
  @Test
  @SuppressWarnings("deprecation")
  void managerOfASingleConnectionMakesTests() throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    HttpClientBreaker breaker = new HttpClientBreaker(guarding).balance();
    var manager = new BasicHttpClientConnectionManager(
        scheme -> org.apache.hc.client5.http.socket.PlainConnectionSocketFactory.INSTANCE, null, null,
        breaker.resolver(new FixedResolver(addresses(pods))));
    Caller caller = keep(new ApacheCaller(breaker.guard(HttpClientBuilder.create().setConnectionManager(manager)).build()));
    caller.status(out.url("/"));
    agent.mark(out, "out", "test");
    assertEquals(List.of(200, 200), List.of(caller.status(out.url("/")), caller.status(out.url("/"))));
    assertEquals(1, out.requests.size());
  }

  private static HttpClientBuilder withShortQueue(HttpClientBuilder builder) {
    return builder.setDefaultRequestConfig(RequestConfig.custom().setConnectionRequestTimeout(50, TimeUnit.MILLISECONDS).build());
  }

  private void fillPool(Caller caller, Pod pod) throws InterruptedException {
    for (int call = 0; call < 4; call++) {
      threads.submit(() -> caller.get(pod.url("/hang")));
      pod.hanging.acquire();
    }
  }

  private Caller balanced(UnaryOperator<HttpClientBuilder> customize) {
    return keep(new ApacheCaller(build(new Settings(Mode.BALANCED, LOOPBACK, 0, DEADLINE), customize)));
  }

  /** All versions have this way to set up TLS, and the recent ones deprecate it. */
  @SuppressWarnings("deprecation")
  private CloseableHttpClient build(Settings settings, UnaryOperator<HttpClientBuilder> customize) {
    HttpClientBreaker guard = new HttpClientBreaker(guarding);
    HttpClientBreaker breaker = settings.mode() == Mode.BALANCED ? guard.balance() : guard;
    DnsResolver resolver = new FixedResolver(settings.addresses());
    HttpClientBuilder builder = HttpClientBuilder.create()
        .setConnectionManager(PoolingHttpClientConnectionManagerBuilder.create().setMaxConnPerRoute(4)
            .setConnectionFactory(this::createConnection)
            .setDefaultConnectionConfig(ConnectionConfig.custom().setConnectTimeout(Timeout.of(CONNECT_TIMEOUT)).build())
            .setDnsResolver(settings.mode() == Mode.PLAIN ? resolver : breaker.resolver(resolver))
            .setSSLSocketFactory(new org.apache.hc.client5.http.ssl.SSLConnectionSocketFactory(Pod.TLS.sslContext())).build())
        .setDefaultRequestConfig(
            RequestConfig.custom().setResponseTimeout(settings.timeout().toMillis(), TimeUnit.MILLISECONDS).build())
        .setRetryStrategy(new DefaultHttpRequestRetryStrategy(1, TimeValue.ofMilliseconds(1)))
        .setProxy(settings.proxyPort() == 0 ? null : new HttpHost("127.0.0.1", settings.proxyPort()));
    return customize.apply(settings.mode() == Mode.PLAIN ? builder : breaker.guard(builder)).build();
  }

  private ManagedHttpClientConnection createConnection(Socket socket) throws IOException {
    ManagedHttpClientConnection connection = ManagedHttpClientConnectionFactory.INSTANCE.createConnection(socket);
    connections.add(connection);
    return connection;
  }

  private record FixedResolver(List<InetAddress> addresses) implements DnsResolver {
    @Override
    public InetAddress[] resolve(String host) {
      return addresses.toArray(InetAddress[]::new);
    }

    @Override
    public String resolveCanonicalHostname(String host) {
      return host;
    }
  }

  private final class ApacheCaller implements Caller {
    private final CloseableHttpClient http;

    ApacheCaller(CloseableHttpClient http) {
      this.http = http;
    }

    @Override
    public void limitReads(Duration timeout) {
      connections.forEach(connection -> connection.setSocketTimeout(Timeout.of(timeout)));
    }

    @Override
    public Reply send(String method, String url, Source source, Consumer<Runnable> started) throws IOException {
      HttpUriRequestBase request = new HttpUriRequestBase(method, URI.create(url));
      request.setEntity(source == null ? null : new Body(source));
      started.accept(request::cancel);
      ClassicHttpResponse response = http.executeOpen(null, request, null);
      InputStream body = response.getEntity() == null ? InputStream.nullInputStream() : response.getEntity().getContent();
      return new Reply(response.getCode(), Stream.of(response.getHeaders()).map(Object::toString).toList(), body, response);
    }

    @Override
    public void close() throws IOException {
      http.close();
    }
  }

  private static final class Body extends AbstractHttpEntity {
    private final Caller.Source source;

    Body(Caller.Source source) {
      super("text/plain", null);
      this.source = source;
    }

    @Override
    public void writeTo(OutputStream out) throws IOException {
      source.writeTo(out);
    }

    @Override
    public InputStream getContent() {
      throw new UnsupportedOperationException("the body can only be written");
    }

    @Override
    public long getContentLength() {
      return -1;
    }

    @Override
    public boolean isStreaming() {
      return true;
    }

    @Override
    public void close() {}
  }
}
