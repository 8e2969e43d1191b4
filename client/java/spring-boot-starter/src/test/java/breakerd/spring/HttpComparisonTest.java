package breakerd.spring;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.Permit;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InterruptedIOException;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.boot.web.client.RestTemplateBuilder;
import org.springframework.core.io.InputStreamResource;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.MediaType;
import org.springframework.http.ResponseEntity;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.HttpComponentsClientHttpRequestFactory;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.ReactorClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.util.LinkedMultiValueMap;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;

/** Each use of a {@code RestClient} looks the same with and without the interceptor, to the server and to the caller. */
@ExtendWith(NoThreadIsLeft.class)
@Tag("system")
@StoppedClock
class HttpComparisonTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final BreakerInterceptor interceptor = new BreakerInterceptor(fake, request -> "pay");
  private final List<String> received = new CopyOnWriteArrayList<>();
  private final Semaphore brokenBodies = new Semaphore(0);
  private final AtomicInteger openResponses = new AtomicInteger();
  private final HttpServer server;
  private final String url;

  /** A null result means that the interceptor is not reached. */
  private record Use(String name, Result result, Function<RestClient, Object> code) {}

  private interface Reader {
    Object read(InputStream body) throws IOException;
  }

  HttpComparisonTest() throws IOException {
    System.setProperty("sun.net.httpserver.nodelay", "true");
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", this::serve);
    server.start();
    url = "http://127.0.0.1:" + server.getAddress().getPort();
  }

  @AfterEach
  void stop() {
    brokenBodies.release();
    server.stop(0);
  }

  private void serve(HttpExchange exchange) throws IOException {
    Map<String, List<String>> headers = new TreeMap<>(exchange.getRequestHeaders());
    String body = new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8);
    received.add(exchange.getRequestMethod() + " " + exchange.getRequestURI() + headers + body);
    String path = exchange.getRequestURI().getPath().substring(1);
    int status = path.matches("\\d+") ? Integer.parseInt(path) : 200;
    exchange.getResponseHeaders().add("Location", url + "/");
    exchange.getResponseHeaders().add("Content-Type", path.equals("events") ? "text/event-stream" : "text/plain");
    boolean isEmpty = status == 204 || exchange.getRequestMethod().equals("HEAD");
    exchange.sendResponseHeaders(status, isEmpty ? -1 : 0);
    if (!isEmpty) {
      exchange.getResponseBody().write("answer".getBytes(StandardCharsets.UTF_8));
      exchange.getResponseBody().flush();
    }
    if (path.equals("broken")) {
      brokenBodies.acquireUninterruptibly();
      throw new IOException("closes the connection");
    }
    exchange.close();
  }

  private List<Use> uses() {
    return List.of(
        sending("variables", http -> http.get().uri("/{a}?q={b}", "x y", "ö").header("X-A", "1", "2").cookie("c", "3")),
        sending("head", RestClient::head),
        sending("delete", RestClient::delete),
        sending("options", RestClient::options),
        sending("text", http -> http.post().body("text")),
        sending("bytes", http -> http.put().body(new byte[] {1, 2})),
        sending("form", http -> http.post().body(new LinkedMultiValueMap<>(Map.of("a", List.of("1", "2"))))),
        sending("resource", http -> http.post().body(new InputStreamResource(new ByteArrayInputStream(new byte[9])))),
        sending("writer", http -> http.post().body(out -> out.write('x'))),
        sending("no content", http -> http.get().uri("/204")),
        sending("redirect", http -> http.get().uri("/302")),
        sending("events", http -> http.get().uri("/events").accept(MediaType.TEXT_EVENT_STREAM)),
        new Use("404", Result.IGNORED, http -> http.get().uri("/404").retrieve().body(String.class)),
        new Use("500", Result.FAILURE, http -> http.get().uri("/500").retrieve().body(String.class)),
        new Use("handler", Result.FAILURE, http ->
            http.get().uri("/500").retrieve().onStatus(status -> true, (request, response) -> {}).body(String.class)),
        new Use("bodiless", Result.SUCCESS, http -> http.get().retrieve().toBodilessEntity().getStatusCode()),
        new Use("no converter", Result.SUCCESS, http -> http.get().retrieve().body(Thread.class)),
        new Use("no writer", null, http -> http.post().body(Thread.currentThread()).retrieve().toBodilessEntity()),
        reading("unread", body -> body.markSupported()),
        reading("one byte", InputStream::read),
        reading("skip", body -> body.skip(1) + " " + body.read()),
        reading("transfer", body -> body.transferTo(OutputStream.nullOutputStream())),
        reading("caller fails", body -> {
          throw new IOException("disk full at " + body.read());
        }),
        new Use("broken body", Result.FAILURE, http -> http.get().uri("/broken").exchange((request, response) -> {
          InputStream body = response.getBody();
          body.readNBytes(6);
          brokenBodies.release();
          return body.readAllBytes().length;
        })));
  }

  private static Use sending(String name, Function<RestClient, RestClient.RequestHeadersSpec<?>> request) {
    return new Use(name, Result.SUCCESS, http -> {
      ResponseEntity<String> entity = request.apply(http).retrieve().toEntity(String.class);
      return entity.getStatusCode() + " " + entity.getHeaders().getContentType() + " " + entity.getBody();
    });
  }

  private static Use reading(String name, Reader reader) {
    return new Use(name, Result.SUCCESS, http -> http.get().exchange((request, response) -> reader.read(response.getBody())));
  }

  static Stream<ClientHttpRequestFactory> factories() {
    ReactorClientHttpRequestFactory reactor = new ReactorClientHttpRequestFactory();
    reactor.setReadTimeout(DEADLINE);
    return Stream.of(new SimpleClientHttpRequestFactory(), new JdkClientHttpRequestFactory(),
        new HttpComponentsClientHttpRequestFactory(), reactor);
  }

  @ParameterizedTest
  @MethodSource("factories")
  void usesLookAlike(ClientHttpRequestFactory factory) {
    RestClient plain = RestClient.builder().baseUrl(url).requestFactory(factory).build();
    compare(plain, streaming(factory));
    RestClient intercepted = plain.mutate().requestInterceptor(this::countOpen).build();
    compare(intercepted, intercepted.mutate().requestInterceptors(list -> list.add(0, interceptor)).build());
  }

  @Test
  void templateBuilderSetsTheTimeoutOfAGuardedFactory() {
    server.createContext("/silent", exchange -> {});
    RestTemplate template = new RestTemplateBuilder().readTimeout(Duration.ofMillis(100))
        .requestFactory(() -> interceptor.around(new SimpleClientHttpRequestFactory())).build();
    assertThatThrownBy(() -> template.getForObject(url + "/silent", String.class))
        .hasCauseInstanceOf(SocketTimeoutException.class);
    assertThat(fake.outcomes("pay")).extracting(Outcome::result).containsExactly(Result.TIMEOUT);
  }

  private RestClient streaming(ClientHttpRequestFactory factory) {
    return RestClient.builder().baseUrl(url).requestFactory(interceptor.around(factory)).build();
  }

  private void compare(RestClient plain, RestClient guarded) {
    for (Use use : uses()) {
      fake.reset();
      assertThat(seen(use, guarded)).as(use.name()).isEqualTo(seen(use, plain));
      assertThat(fake.outcomes("pay")).as(use.name()).extracting(Outcome::result)
          .containsExactlyElementsOf(Stream.ofNullable(use.result()).toList());
      assertThat(openResponses).as(use.name()).hasValue(0);
    }
  }

  /** Closing the client's own response is what frees its connection. */
  private ClientHttpResponse countOpen(HttpRequest request, byte[] body, ClientHttpRequestExecution next) throws IOException {
    ProxyFactory response = new ProxyFactory(next.execute(request, body));
    AtomicBoolean isClosed = new AtomicBoolean();
    openResponses.incrementAndGet();
    response.addAdvice((MethodInterceptor) invocation -> {
      if (invocation.getMethod().getName().equals("close") && !isClosed.getAndSet(true)) {
        openResponses.decrementAndGet();
      }
      return invocation.proceed();
    });
    return (ClientHttpResponse) response.getProxy();
  }

  private String seen(Use use, RestClient http) {
    received.clear();
    try {
      return use.code().apply(http) + " " + received;
    } catch (RuntimeException error) {
      return error + " " + received;
    }
  }

  private RestClient client(BreakerInterceptor guard) {
    return RestClient.builder().baseUrl(url).requestFactory(new JdkClientHttpRequestFactory()).requestInterceptor(guard).build();
  }

  @Test
  void droppedResponseReturnsItsPermit() throws InterruptedException {
    client(interceptor).get().exchange((request, response) -> response.getStatusCode(), false);
    Conditions.collectUntil(() -> !fake.outcomes("pay").isEmpty());
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.SUCCESS);
  }

  private Object inOuterGuard(Callable<Object> call) throws Exception {
    return fake.service("pay").call(call, error -> "fallback");
  }

  @Test
  void closedBodyIsNoFailureOfAnOuterGuard() {
    for (String path : List.of("/", "/events")) {
      assertThatThrownBy(() -> inOuterGuard(() -> client(interceptor).get().uri(path).exchange((request, response) -> {
        InputStream body = response.getBody();
        body.close();
        return body.read();
      }))).hasCauseInstanceOf(IOException.class);
    }
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.SUCCESS, Outcome.SUCCESS);
  }

  @ParameterizedTest
  @MethodSource("factories")
  void failedSourceIsNoFailureOfAnOuterGuard(ClientHttpRequestFactory factory) {
    assertThatThrownBy(() -> inOuterGuard(() -> streaming(factory).post().body(out -> {
      throw new IOException("unreadable file");
    }).retrieve().toBodilessEntity())).hasRootCauseMessage("unreadable file");
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.IGNORED);
  }

  @ParameterizedTest
  @MethodSource("factories")
  void uploadArrivesWhileItIsWritten(ClientHttpRequestFactory factory) {
    CompletableFuture<Integer> firstByte = new CompletableFuture<>();
    server.createContext("/upload", exchange -> {
      firstByte.complete(exchange.getRequestBody().read());
      serve(exchange);
    });
    assertThat(streaming(factory).post().uri("/upload").body(out -> {
      out.write(new byte[1 << 16]);
      out.flush();
      out.write(firstByte.orTimeout(DEADLINE.toSeconds(), TimeUnit.SECONDS).join());
    }).retrieve().body(String.class)).isEqualTo("answer");
  }

  @Test
  void endlessUploadFailsWhenTheServerDisconnects() throws Exception {
    server.createContext("/disconnect", exchange -> {
      throw new IOException("closes the connection");
    });
    assertThat(inOuterGuard(() -> streaming(new SimpleClientHttpRequestFactory()).post().uri("/disconnect").body(out -> {
      while (true) {
        out.write(new byte[8192]);
      }
    }).retrieve().toBodilessEntity())).isEqualTo("fallback");
    assertThat(fake.outcomes("pay")).extracting(Outcome::kind).containsExactly("connect");
  }

  @Test
  void interruptionWhileTheCallerProducesIsNotCounted() {
    assertThatThrownBy(() -> inOuterGuard(() -> {
      Permit permit = fake.service("pay").acquire();
      permit.producing(true);
      permit.report(Outcome.ABANDONED);
      throw new InterruptedIOException();
    })).isInstanceOf(InterruptedIOException.class);
    assertThat(fake.outcomes("pay")).isEmpty();
  }

  @Test
  void invalidRequestIsNoFailure() {
    assertThatThrownBy(() -> inOuterGuard(() -> client(interceptor).get().header("X-A", "1\n2").retrieve().toBodilessEntity()))
        .isInstanceOf(IllegalArgumentException.class);
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.IGNORED);
  }

  @Test
  void refusedMethodOrLengthIsNoFailure() {
    RestClient simple = RestClient.builder().baseUrl(url).requestFactory(new SimpleClientHttpRequestFactory()).build();
    List<RestClient.RequestBodySpec> requests = List.of(
        simple.mutate().requestInterceptor(interceptor).build().patch(),
        streaming(new HttpComponentsClientHttpRequestFactory()).method(HttpMethod.TRACE),
        streaming(new SimpleClientHttpRequestFactory()).post().contentLength(1),
        streaming(new JdkClientHttpRequestFactory()).post().contentLength(1));
    for (RestClient.RequestBodySpec request : requests) {
      assertThatThrownBy(() -> request.body("text").retrieve().toBodilessEntity()).isInstanceOf(RuntimeException.class);
    }
    assertThat(fake.outcomes("pay")).hasSize(requests.size()).noneMatch(Outcome::isFailure);
  }

  @Test
  void bufferedLargeBodyIsLoggedOncePerInterceptor() {
    List<String> logged = new CopyOnWriteArrayList<>();
    Logger logger = Logger.getLogger("breakerd");
    logger.setFilter(entry -> logged.add(entry.getLevel() + " " + entry.getMessage()));
    try {
      upload(client(interceptor), (1 << 20) - 1);
      upload(streaming(new JdkClientHttpRequestFactory()), 1 << 20);
      assertThat(logged).isEmpty();
      upload(client(interceptor), 1 << 20);
      upload(client(interceptor), 1 << 20);
      assertThat(logged).singleElement().asString().startsWith("WARNING").contains("1048576 bytes", "breaker.around(");
      upload(client(new BreakerInterceptor(fake)), 1 << 20);
      assertThat(logged).hasSize(2);
    } finally {
      logger.setFilter(null);
    }
  }

  private static void upload(RestClient client, int bytes) {
    assertThat(client.post().body(new byte[bytes]).retrieve().body(String.class)).isEqualTo("answer");
  }

  @Test
  void failureNamesTheExceptionsThatSpringThrows() {
    RestTemplate template = new RestTemplate();
    template.getInterceptors().add(interceptor);
    assertThatThrownBy(() -> template.getForObject(url + "/500", String.class)).isInstanceOf(HttpServerErrorException.class);
    assertThat(fake.outcomes("pay").get(0).classes()).contains("HttpServerErrorException", "RestClientException");
  }

  @Test
  void hostIsTheServiceIfTheNamingFunctionFails() {
    for (Function<HttpRequest, String> name : List.<Function<HttpRequest, String>>of(any -> null, any -> url.substring(99))) {
      assertThat(client(new BreakerInterceptor(fake, name)).get().retrieve().body(String.class)).isEqualTo("answer");
    }
    assertThat(fake.outcomes(URI.create(url).getAuthority())).hasSize(2);
  }
}
