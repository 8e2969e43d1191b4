package breakerd.balancers;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeFalse;

import breakerd.RejectedException;
import breakerd.spring.BreakerInterceptor;
import breakerd.testing.StoppedClock;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.IOException;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.http.HttpTimeoutException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;

/** The manual's recipe for Apache's client, beside a twin with the JDK's clients. Each server is a service of its own. */
@SuppressWarnings("removal") // Boot 4.2 deprecates RestTemplate.
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Tag("system")
@StoppedClock
class ApacheRecipeTest {
  private static final String HTTP = Recipe.IS_BOOT_3 ? "spring.http.client." : "spring.http.clients.";
  private static final String FEIGN = "spring.cloud.openfeign.client.config.default.";
  private static final int FAILURE_THRESHOLD = 10;
  private static final int CALLS = 40;
  /** Feign's default read timeout is a minute. Spring's is unlimited, and Apache's timeouts are three minutes. */
  private static final Duration BEFORE_DEFAULT_TIMEOUTS = Duration.ofSeconds(55);

  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final List<AutoCloseable> resources = new ArrayList<>();
  private Path directory;
  private Host host;
  private Class<?> recipe;
  private ConfigurableApplicationContext balanced;
  private ConfigurableApplicationContext twin;
  private ConfigurableApplicationContext configured;
  private ConfigurableApplicationContext configuredTwin;
  /** Only calls that must time out use these two. */
  private ConfigurableApplicationContext hasty;
  private ConfigurableApplicationContext hastyTwin;

  enum Kind { REST_CLIENT, REST_TEMPLATE, UNDER_INTERCEPTOR, FEIGN }

  @FeignClient(name = "api", url = "http://localhost")
  interface Api {
    @GetMapping
    void get(URI uri);

    @PostMapping
    void post(URI uri, @RequestBody String body);
  }

  @Configuration(proxyBeanMethods = false)
  @EnableAutoConfiguration
  @EnableFeignClients(clients = Api.class)
  static class Shop {}

  private record Rest(RestClient client) implements Api {
    @Override
    public void get(URI uri) {
      client.get().uri(uri).retrieve().toBodilessEntity();
    }

    @Override
    public void post(URI uri, String body) {
      client.post().uri(uri).body(body).retrieve().toBodilessEntity();
    }
  }

  private record Template(RestTemplate template) implements Api {
    @Override
    public void get(URI uri) {
      template.getForEntity(uri, Void.class);
    }

    @Override
    public void post(URI uri, String body) {
      template.postForEntity(uri, body, Void.class);
    }
  }

  private interface Answer {
    int status(HttpExchange exchange) throws IOException, InterruptedException;
  }

  private record Pod(URI uri, AtomicInteger requests) {}

  @BeforeAll
  void start(@TempDir Path temporary) throws Exception {
    directory = temporary;
    Path keys = directory.resolve("keys.p12");
    Process keytool = new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-genkeypair", "-keyalg", "EC",
        "-dname", "CN=pod", "-ext", "san=ip:127.0.0.1", "-storepass", "secret", "-keystore", keys.toString()).start();
    host = new Host(directory, "defaults: {circuit_breaker: {recovery_timeout: 1h}}");
    recipe = Recipe.fromManual(directory);
    assertEquals(0, keytool.waitFor());

    String bundle = "spring.ssl.bundle.jks.pods.";
    String[] timeouts = {HTTP + "read-timeout=3s", HTTP + "connect-timeout=3s", FEIGN + "read-timeout=3000",
        FEIGN + "connect-timeout=3000"};
    String[] settings = {HTTP + "connect-timeout=" + DEADLINE, HTTP + "redirects=dont-follow",
        HTTP + "ssl.bundle=pods", FEIGN + "follow-redirects=false",
        bundle + "keystore.location=file:" + keys, bundle + "keystore.password=secret",
        bundle + "truststore.location=file:" + keys, bundle + "truststore.password=secret"};
    balanced = run(shop().sources(recipe).properties(FEIGN + "connect-timeout=2000"));
    configured = run(shop().sources(recipe).properties(settings));
    hasty = run(shop().sources(recipe).properties(timeouts));
    twin = run(shopWithoutApache());
    configuredTwin = run(shopWithoutApache().properties(settings));
    hastyTwin = run(shopWithoutApache().properties(timeouts));
  }

  @AfterAll
  void stop() throws Exception {
    threads.shutdownNow();
    for (AutoCloseable resource : resources) {
      resource.close();
    }
    host.stop();
  }

  private SpringApplicationBuilder shop() {
    return new SpringApplicationBuilder(Shop.class).web(WebApplicationType.NONE)
        .properties("logging.level.root=error", "spring.main.banner-mode=off", "spring.main.lazy-initialization=true")
        .initializers(context -> context.getBeanFactory().registerSingleton("client", host.client));
  }

  private SpringApplicationBuilder shopWithoutApache() {
    return shop().properties(HTTP + (Recipe.IS_BOOT_3 ? "" : "imperative.") + "factory=jdk",
        "spring.cloud.openfeign.httpclient.hc5.enabled=false");
  }

  private ConfigurableApplicationContext run(SpringApplicationBuilder shop) {
    return keep(shop.run());
  }

  private <T extends AutoCloseable> T keep(T resource) {
    resources.add(resource);
    return resource;
  }

  private static Api api(ConfigurableApplicationContext shop, Kind kind) throws ReflectiveOperationException {
    return switch (kind) {
      case REST_CLIENT -> new Rest(shop.getBean(RestClient.Builder.class).build());
      case REST_TEMPLATE -> new Template(template(shop));
      case UNDER_INTERCEPTOR -> new Rest(RestClient.builder().requestFactory(
          shop.getBean(BreakerInterceptor.class).rejectAsConnectException().around(template(shop).getRequestFactory())).build());
      case FEIGN -> shop.getBean(Api.class);
    };
  }

  private static Api plain(ConfigurableApplicationContext shop, Kind kind) throws ReflectiveOperationException {
    return api(shop, kind == Kind.UNDER_INTERCEPTOR ? Kind.REST_CLIENT : kind);
  }

  /** The builder's package depends on Boot's version. */
  private static RestTemplate template(ConfigurableApplicationContext shop) throws ReflectiveOperationException {
    Object builder = shop.getBean("restTemplateBuilder");
    return (RestTemplate) builder.getClass().getMethod("build").invoke(builder);
  }

  private Pod pod(Answer answer) throws IOException {
    return serve(HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 2 * CALLS), answer);
  }

  private Pod serve(HttpServer server, Answer answer) {
    AtomicInteger requests = new AtomicInteger();
    server.createContext("/", exchange -> {
      try (exchange) {
        requests.incrementAndGet();
        exchange.getRequestBody().readAllBytes();
        exchange.sendResponseHeaders(answer.status(exchange), -1);
      } catch (InterruptedException stopped) {
        Thread.currentThread().interrupt();
      }
    });
    server.setExecutor(threads);
    server.start();
    resources.add(() -> server.stop(0));
    String scheme = server instanceof HttpsServer ? "https" : "http";
    return new Pod(URI.create(scheme + "://127.0.0.1:" + server.getAddress().getPort()), requests);
  }

  /** Returns an address that drops attempts to connect, because its backlog is full. */
  private URI lostMachine() throws IOException {
    ServerSocket listener = keep(new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1")));
    assertThrows(SocketTimeoutException.class, () -> {
      while (true) {
        keep(new Socket()).connect(listener.getLocalSocketAddress(), 200);
      }
    });
    return URI.create("http://127.0.0.1:" + listener.getLocalPort());
  }

  private int failures(int calls, Runnable call) {
    int failures = 0;
    for (int index = 0; index < calls; index++) {
      try {
        call.run();
      } catch (RuntimeException failed) {
        failures++;
      }
      host.client.flush();
    }
    return failures;
  }

  /** Starts a call that must time out, and returns how long it takes. */
  private Future<Duration> timeOut(Api api, URI uri) {
    return threads.submit(() -> {
      long start = System.nanoTime();
      Throwable cause = assertThrows(RuntimeException.class, () -> api.get(uri)).getCause();
      assertTrue(cause instanceof SocketTimeoutException || cause instanceof HttpTimeoutException, String.valueOf(cause));
      return Duration.ofNanos(System.nanoTime() - start);
    });
  }

  private static void assertTakesAtLeast(int seconds, List<Future<Duration>> calls) throws Exception {
    for (Future<Duration> call : calls) {
      long millis = call.get(BEFORE_DEFAULT_TIMEOUTS.toSeconds(), TimeUnit.SECONDS).toMillis();
      assertTrue(millis > seconds * 1000L - 100, millis + " ms");
    }
  }

  @Test
  void readTimeoutIsKept() throws Exception {
    List<Future<Duration>> calls = new ArrayList<>();
    for (Kind kind : Kind.values()) {
      Pod hanging = pod(exchange -> {
        Thread.sleep(Duration.ofHours(1));
        return 204;
      });
      calls.add(timeOut(api(hasty, kind), hanging.uri()));
      calls.add(timeOut(plain(hastyTwin, kind), hanging.uri()));
    }
    assertTakesAtLeast(3, calls);
  }

  @Test
  void connectTimeoutIsShortUnlessTheApplicationSetsOne() throws Exception {
    URI lost = lostMachine();
    List<Future<Duration>> unset = new ArrayList<>();
    List<Future<Duration>> set = new ArrayList<>();
    for (Kind kind : Kind.values()) {
      unset.add(timeOut(api(balanced, kind), lost));
      set.add(timeOut(api(hasty, kind), lost));
    }
    assertTakesAtLeast(2, unset);
    assertTakesAtLeast(3, set);
  }

  @ParameterizedTest
  @EnumSource
  void callsRunInParallel(Kind kind) throws Exception {
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      CountDownLatch missing = new CountDownLatch(CALLS);
      Pod pod = pod(exchange -> {
        missing.countDown();
        missing.await();
        return 204;
      });
      List<Future<?>> calls = Stream.<Future<?>>generate(() -> threads.submit(() -> api.get(pod.uri()))).limit(CALLS).toList();
      missing.await(DEADLINE.toSeconds(), TimeUnit.SECONDS);
      assertEquals(CALLS, pod.requests().get());
      for (Future<?> call : calls) {
        call.get();
      }
    }
  }

  @ParameterizedTest
  @EnumSource
  void postIsSentOnce(Kind kind) throws Exception {
    Answer dropping = exchange -> {
      throw new IOException("closes the connection");
    };
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      for (Pod pod : List.of(pod(exchange -> 503), pod(exchange -> 429), pod(dropping))) {
        assertEquals(1, failures(1, () -> api.post(pod.uri(), "order")));
        assertEquals(1, pod.requests().get());
      }
    }
  }

  @ParameterizedTest
  @EnumSource
  void getSurvivesAConnectionThatTheServerCloses(Kind kind) throws Exception {
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      AtomicInteger requests = new AtomicInteger();
      Pod pod = pod(exchange -> {
        if (requests.incrementAndGet() == 2) {
          throw new IOException("closes the connection");
        }
        return 204;
      });
      assertEquals(0, failures(2, () -> api.get(pod.uri())));
    }
  }

  @ParameterizedTest
  @EnumSource
  void requestsCarryNoCookieAndAskForNoTlsUpgrade(Kind kind) throws Exception {
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      Pod pod = pod(exchange -> {
        exchange.getResponseHeaders().add("Set-Cookie", "session=alice");
        boolean upgrades = String.valueOf(exchange.getRequestHeaders().get("Upgrade")).contains("TLS");
        return upgrades || exchange.getRequestHeaders().containsKey("Cookie") ? 403 : 204;
      });
      assertEquals(0, failures(2, () -> api.get(pod.uri())));
    }
  }

  @ParameterizedTest
  @EnumSource
  void redirectsFollowTheSettings(Kind kind) throws Exception {
    List<Integer> arrivals = new ArrayList<>();
    for (ConfigurableApplicationContext shop : List.of(twin, balanced, configuredTwin, configured)) {
      Pod target = pod(exchange -> 204);
      Pod moved = pod(exchange -> {
        exchange.getResponseHeaders().add("Location", target.uri() + "/");
        return 302;
      });
      Api api = api(shop, kind);
      failures(1, () -> api.get(moved.uri()));
      arrivals.add(target.requests().get());
    }
    assertEquals(List.of(1, 1, 0, 0), arrivals);
  }

  @ParameterizedTest
  @EnumSource(names = "FEIGN", mode = EnumSource.Mode.EXCLUDE)
  void sslBundleIsKept(Kind kind) throws Exception {
    HttpsServer server = HttpsServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.setHttpsConfigurator(new HttpsConfigurator(configured.getBean(SslBundles.class).getBundle("pods").createSslContext()));
    URI uri = serve(server, exchange -> 204).uri();
    Api distrustful = api(balanced, kind);
    assertEquals(1, failures(1, () -> distrustful.get(uri)));
    api(configured, kind).get(uri);
    plain(configuredTwin, kind).get(uri);
  }

  @Test
  void addressFilterIsKept() throws Exception {
    assumeFalse(Recipe.IS_BOOT_3, "Boot 3 has no filter");
    Class<?> filter = Recipe.compile(directory, "Filter",
        "class Filter { @Bean InetAddressFilter external() { return InetAddressFilter.externalAddresses(); } }");
    Api api = api(run(shop().sources(recipe, filter)), Kind.REST_CLIENT);
    Pod pod = pod(exchange -> 204);
    Throwable error = NestedExceptionUtils.getMostSpecificCause(assertThrows(RuntimeException.class, () -> api.get(pod.uri())));
    assertEquals("FilteredHostException", error.getClass().getSimpleName());
  }

  @ParameterizedTest
  @EnumSource
  void sickPodBehindAVirtualAddressCostsOneCall(Kind kind) throws Exception {
    List<Integer> lost = new ArrayList<>();
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      AtomicReference<InetSocketAddress> first = new AtomicReference<>();
      Pod pod = pod(exchange -> {
        first.compareAndSet(null, exchange.getRemoteAddress());
        return first.get().equals(exchange.getRemoteAddress()) ? 500 : 204;
      });
      lost.add(failures(CALLS, () -> api.get(pod.uri())));
    }
    assertEquals(List.of(CALLS, 1), lost);
  }

  @ParameterizedTest
  @EnumSource
  void sickAddressIsAvoided(Kind kind) throws Exception {
    List<Integer> lost = new ArrayList<>();
    for (Api api : List.of(plain(twin, kind), api(balanced, kind))) {
      int port = pod(exchange -> 500).uri().getPort();
      serve(HttpServer.create(new InetSocketAddress("127.0.0.2", port), 0), exchange -> 204);
      lost.add(failures(CALLS, () -> api.get(URI.create("http://pods.test:" + port))));
    }
    assertEquals(CALLS, lost.get(0));
    if (kind == Kind.FEIGN && Recipe.IS_BOOT_3) {
      assertEquals(CALLS, lost.get(1), "the manual says that Feign only retires connections");
    } else {
      assertTrue(lost.get(1) < FAILURE_THRESHOLD, lost.get(1) + " of " + CALLS);
    }
  }

  @ParameterizedTest
  @EnumSource
  void callsCountOnceAndARejectionLooksLikeARefusal(Kind kind) throws Exception {
    Api api = api(balanced, kind);
    Pod pod = pod(exchange -> 500);
    failures(FAILURE_THRESHOLD, () -> api.get(pod.uri()));
    RuntimeException rejection = assertThrows(RuntimeException.class, () -> api.get(pod.uri()));
    assertEquals(FAILURE_THRESHOLD, pod.requests().get());
    assertInstanceOf(RejectedException.class, RejectedException.unwrap(rejection));

    Socket bound = keep(new Socket());
    bound.bind(new InetSocketAddress("127.0.0.1", 0));
    Api unguarded = plain(twin, kind);
    URI refusing = URI.create("http://127.0.0.1:" + bound.getLocalPort());
    RuntimeException refusal = assertThrows(RuntimeException.class, () -> unguarded.get(refusing));
    assertEquals(refusal.getClass(), rejection.getClass());
    assertInstanceOf(ConnectException.class, refusal.getCause());
    assertInstanceOf(ConnectException.class, rejection.getCause());
  }
}
