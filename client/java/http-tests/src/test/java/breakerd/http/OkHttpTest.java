package breakerd.http;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.RejectedException;
import breakerd.Service;
import breakerd.http.Caller.Mode;
import breakerd.http.Caller.Settings;
import breakerd.okhttp.OkHttpBreaker;
import breakerd.testing.VirtualClock;
import java.io.File;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import okhttp3.Cache;
import okhttp3.CacheControl;
import okhttp3.Call;
import okhttp3.Callback;
import okhttp3.EventListener;
import okhttp3.MediaType;
import okhttp3.OkHttpClient;
import okhttp3.Protocol;
import okhttp3.Request;
import okhttp3.RequestBody;
import okhttp3.Response;
import okhttp3.WebSocket;
import okhttp3.WebSocketListener;
import okhttp3.mockwebserver.Dispatcher;
import okhttp3.mockwebserver.MockResponse;
import okhttp3.mockwebserver.MockWebServer;
import okhttp3.mockwebserver.RecordedRequest;
import okhttp3.mockwebserver.SocketPolicy;
import okio.BufferedSink;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@Tag("system")
class OkHttpTest extends AdapterContract {
  private static final int INTERNAL_ERROR = 2;

  /** The position of each HTTP/2 request on its connection. */
  private final List<Integer> positions = new CopyOnWriteArrayList<>();

  private final Semaphore hanging = new Semaphore(0);
  private final Semaphore resume = new Semaphore(0);
  private volatile boolean resets;

  @Override
  Caller create(Settings settings) {
    OkHttpClient http = builder(settings).build();
    OkHttpBreaker breaker = new OkHttpBreaker(guarding);
    return new OkCaller(switch (settings.mode()) {
      case PLAIN -> http;
      case GUARDED -> breaker.guard(http);
      case BALANCED -> breaker.balance().guard(http);
    });
  }

  @Test
  void enqueuedRejectionReachesOnFailureAndKeepsTheThread() throws Exception {
    Pod pod = pod();
    client.openBreaker(pod.service());
    ExecutorService dispatcher = Executors.newSingleThreadExecutor();
    keep(dispatcher::shutdownNow);
    Thread before = dispatcher.submit(Thread::currentThread).get();
    CompletableFuture<Object> ending = new CompletableFuture<>();
    OkHttpClient http = balanced(builder().dispatcher(new okhttp3.Dispatcher(dispatcher))).http();
    http.newCall(new Request.Builder().url(pod.url("/")).build()).enqueue(new Callback() {
      @Override
      public void onFailure(Call call, IOException error) {
        ending.complete(error);
      }

      @Override
      public void onResponse(Call call, Response response) {
        ending.complete(response);
      }
    });
    assertInstanceOf(RejectedException.class, assertInstanceOf(ConnectException.class, ending.get()).getCause());
    assertEquals(before, dispatcher.submit(Thread::currentThread).get());
  }

  @Test
  void guardAroundEnqueuedCallsCountsThemOnceAndRejectsBeforeTheirQueue() throws Exception {
    Pod pod = pod();
    OkHttpClient http = balanced(builder()).http();
    Service shop = client.service(pod.service());
    for (String path : List.of("/", "/status?500")) {
      shop.execute(() -> enqueue(http, pod.url(path)).get());
    }
    assertEquals("success http_500", outcomes(pod.service()));
    http.dispatcher().setMaxRequestsPerHost(1);
    enqueue(http, pod.url("/hang"));
    pod.hanging.acquire();
    client.openBreaker(pod.service());
    assertThrows(RejectedException.class, () -> shop.execute(() -> enqueue(http, pod.url("/")).get()));
  }

  @Test
  void authenticatorsFailureDoesNotCount() throws Exception {
    Pod pod = pod();
    Caller caller = balanced(builder().authenticator((route, challenge) -> {
      throw new ConnectException("the token host is down");
    }));
    assertThrows(ConnectException.class, () -> caller.get(pod.url("/status?401")));
    Caller renewing = balanced(builder().authenticator((route, challenge) ->
        challenge.request().newBuilder().url(pod.url("/status?500")).build()));
    assertEquals(500, renewing.status(pod.url("/status?401")));
    assertEquals("http_500", outcomes(pod.service()));
  }

  @Test
  void laterInterceptorSeesARejectedRedirectAsAnIoException() throws Exception {
    Pod first = pod();
    Pod second = pod();
    client.openBreaker(second.service());
    Caller caller = new OkCaller(balanced(builder()).http().newBuilder().addInterceptor(chain -> {
      try {
        return chain.proceed(chain.request());
      } catch (RuntimeException foreign) {
        throw new AssertionError(foreign);
      }
    }).build());
    assertThrows(ConnectException.class, () -> caller.get(first.url("/redirect?" + second.url("/"))));
  }

  @Test
  void secondGuardOfTheSameServicesReplacesTheFirst() {
    OkHttpClient once = balanced(builder()).http();
    OkHttpClient twice = balanced(once.newBuilder()).http();
    assertEquals(once.dns(), twice.dns());
    assertEquals(once.networkInterceptors().size(), twice.networkInterceptors().size());
  }

  @Test
  void clientGetsAllAddressesAndThenTheFamilyThatHasConnectedFirst() throws Exception {
    Pod pod = pod();
    List<InetAddress> answer = List.of(InetAddress.getByName("::1"), InetAddress.getByName("127.0.0.9"), LOOPBACK.get(0));
    List<InetAddress> given = new CopyOnWriteArrayList<>();
    OkCaller caller = balanced(builder().dns(host -> answer).eventListener(new EventListener() {
      @Override
      public void dnsEnd(Call call, String host, List<InetAddress> addresses) {
        given.addAll(addresses);
      }
    }));
    String url = pod.url("/").replaceFirst("//[^:]+", "//both-families.test");
    assertEquals(200, caller.status(url));
    assertEquals(answer, given);
    caller.http().connectionPool().evictAll();
    assertEquals(200, caller.status(url));
    assertEquals(List.of(answer.get(0)), given.subList(2 * answer.size() - 1, given.size()));
  }

  @Test
  void callTimeoutIsATimeout() throws Exception {
    Pod pod = pod();
    Duration timeout = Duration.ofMillis(200);
    Caller caller = new OkCaller(balanced(builder().callTimeout(timeout)).http().newBuilder().addInterceptor(chain -> {
      VirtualClock.advance(timeout);
      return chain.proceed(chain.request());
    }).build());
    assertEquals("timeout", assertThrows(InterruptedIOException.class, () -> caller.get(pod.url("/hang"))).getMessage());
    assertEquals("timeout", outcomes(pod.service()));
  }

  @Test
  void cacheIsNeitherCountedNorRejected(@TempDir File directory) throws Exception {
    Pod pod = pod();
    OkCaller caller = balanced(builder().cache(keep(new Cache(directory, 1 << 20))));
    assertEquals(200, caller.status(pod.url("/cached")));
    assertEquals(200, caller.status(pod.url("/cached")));
    Request uncached = new Request.Builder().url(pod.url("/")).cacheControl(CacheControl.FORCE_CACHE).build();
    assertEquals(504, keep(caller.http().newCall(uncached).execute()).code());
    client.openBreaker(pod.service());
    assertEquals(200, caller.status(pod.url("/cached")));
    assertThrows(ConnectException.class, () -> caller.get(pod.url("/")));
    assertEquals("success", outcomes(pod.service()));
    assertEquals(1, pod.requests.size());
  }

  @Test
  void functionNamesTheServiceUnlessItFails() throws Exception {
    Pod pod = pod();
    Caller caller = keep(new OkCaller(new OkHttpBreaker(client, request -> request.url().query()).guard(builder().build())));
    caller.status(pod.url("/?shop"));
    caller.status(pod.url("/"));
    assertEquals(List.of("success", "success"), List.of(outcomes("shop"), outcomes(pod.service())));
  }

  @Test
  void webSocketOpensAndCountsOnce() throws Exception {
    MockWebServer server = keep(new MockWebServer());
    server.enqueue(new MockResponse().withWebSocketUpgrade(new WebSocketListener() {
      @Override
      public void onOpen(WebSocket socket, Response response) {
        socket.send("hello");
      }
    }));
    server.start(InetAddress.getLoopbackAddress(), 0);
    CompletableFuture<String> message = new CompletableFuture<>();
    Request request = new Request.Builder().url("http://shop.test:" + server.getPort()).build();
    keep(balanced(builder()).http().newWebSocket(request, new WebSocketListener() {
      @Override
      public void onMessage(WebSocket socket, String text) {
        message.complete(text);
      }
    })::cancel);
    assertEquals("hello", message.get());
    assertEquals("success", outcomes("shop.test:" + server.getPort()));
  }

  @Test
  void redirectOnARetiredConnectionRepeatsNoRequest() throws Exception {
    Pod first = pod();
    Pod second = pod();
    Caller caller = caller(Mode.BALANCED);
    caller.status(second.url("/status?500"));
    caller.post(first.url("/redirect?" + second.url("/")));
    caller.status(second.url("/"));
    assertEquals(List.of(1, 3, 2), List.of(first.requests.size(), second.requests.size(), second.connections.size()));
  }

  @Test
  void idleHttp2ConnectionIsClosedAfterAFailureOrAReset() throws Exception {
    String origin = http2Server();
    Caller caller = balanced(builder().retryOnConnectionFailure(false));
    caller.status(origin + "/");
    caller.status(origin + "/status?500");
    caller.status(origin + "/");
    resets = true;
    assertThrows(IOException.class, () -> caller.get(origin + "/"));
    resets = false;
    caller.status(origin + "/");
    assertEquals("success http_500 success connect success", outcomes(origin.replace("https://", "")));
    // Only some versions of the server record the request that it resets.
    assertEquals(List.of(0, 1, 0), positions.subList(0, 3));
    assertEquals(0, positions.get(positions.size() - 1));
  }

  @Test
  void streamThatALiveServerResetsCountsAlsoAfterIdleness() throws Exception {
    String origin = http2Server();
    resets = true;
    Caller caller = caller(Mode.GUARDED);
    assertThrows(IOException.class, () -> caller.post(origin + "/"));
    VirtualClock.advance(IDLE);
    assertThrows(IOException.class, () -> caller.post(origin + "/"));
    assertEquals("connect connect", outcomes(origin.replace("https://", "")));
  }

  @Test
  void busyHttp2ConnectionDrains() throws Exception {
    String origin = http2Server();
    Caller caller = balanced(builder().retryOnConnectionFailure(false));
    Future<Integer> slow = threads.submit(() -> caller.status(origin + "/hang"));
    hanging.acquire();
    for (String path : List.of("/status?500", "/", "/")) {
      caller.status(origin + path);
    }
    resume.release();
    assertEquals(200, slow.get());
    assertEquals(List.of(0, 1, 0, 1), positions);
  }

  @Test
  void testGetsItsOwnHttp2ConnectionAndTheKeptOneStays() throws Exception {
    List<Pod> pods = pods().subList(0, 2);
    pods.forEach(Pod::close);
    Pod out = pods.get(0);
    MockWebServer tested = http2Server(out.address());
    http2Server(pods.get(1).address());
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    Caller caller = balanced(builder().dns(host -> addresses(pods)));
    String url = "https://" + out.service();
    caller.status(url);
    agent.mark(out, "out", "test");
    caller.status(url);
    caller.status(url);
    assertEquals(1, tested.getRequestCount());
    assertEquals(List.of(0, 0, 1), positions);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void testWithoutAnAnswerOrAConnectionFailsNoCall(boolean failsLookup) throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    AtomicBoolean hasAnswered = new AtomicBoolean();
    Caller caller = balanced(builder().retryOnConnectionFailure(false).dns(host -> {
      if (hasAnswered.getAndSet(true) && failsLookup) {
        throw new UnknownHostException(host);
      }
      return addresses(pods);
    }));
    caller.status(out.url("/"));
    out.close();
    agent.mark(out, "out", "test");
    assertTrue(caller.post(out.url("/")).endsWith("ok a"));
    assertEquals(failsLookup ? 0 : 1, agent.lines("chosen \\S+ " + out.instance() + " .*").size());
  }

  @Test
  void cacheHitLeavesATestToTheNextCall(@TempDir File directory) throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    Caller caller = balanced(builder().dns(host -> addresses(pods)).cache(keep(new Cache(directory, 1 << 20))));
    caller.status(out.url("/cached"));
    agent.mark(out, "out", "test");
    caller.status(out.url("/cached"));
    assertEquals(List.of(), agent.lines("testing .*"));
    caller.status(out.url("/"));
    assertEquals(1, out.requests.size());
  }

  private static Future<Integer> enqueue(OkHttpClient http, String url) {
    CompletableFuture<Integer> status = new CompletableFuture<>();
    http.newCall(new Request.Builder().url(url).build()).enqueue(new Callback() {
      @Override
      public void onFailure(Call call, IOException error) {
        status.completeExceptionally(error);
      }

      @Override
      public void onResponse(Call call, Response response) {
        response.close();
        status.complete(response.code());
      }
    });
    return status;
  }

  private String http2Server() throws IOException {
    return "https://shop.test:" + http2Server(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0)).getPort();
  }

  private MockWebServer http2Server(InetSocketAddress address) throws IOException {
    MockWebServer server = keep(new MockWebServer());
    server.useHttps(Pod.TLS.sslSocketFactory(), false);
    server.setProtocols(List.of(Protocol.HTTP_2, Protocol.HTTP_1_1));
    server.setDispatcher(new Dispatcher() {
      @Override
      public MockResponse dispatch(RecordedRequest request) throws InterruptedException {
        positions.add(request.getSequenceNumber());
        if ("/hang".equals(request.getPath())) {
          hanging.release();
          resume.acquire();
        }
        return new MockResponse().setResponseCode("/status?500".equals(request.getPath()) ? 500 : 200).setBody("ok");
      }

      @Override
      public MockResponse peek() {
        return new MockResponse().setSocketPolicy(resets ? SocketPolicy.RESET_STREAM_AT_START : SocketPolicy.KEEP_OPEN)
            .setHttp2ErrorCode(INTERNAL_ERROR);
      }
    });
    server.start(address.getAddress(), address.getPort());
    return server;
  }

  private OkCaller balanced(OkHttpClient.Builder builder) {
    return keep(new OkCaller(new OkHttpBreaker(guarding).balance().guard(builder.build())));
  }

  private static OkHttpClient.Builder builder() {
    return builder(new Settings(Mode.PLAIN, LOOPBACK, 0, DEADLINE));
  }

  private static OkHttpClient.Builder builder(Settings settings) {
    InetSocketAddress proxy = new InetSocketAddress("127.0.0.1", settings.proxyPort());
    return new OkHttpClient.Builder().dns(host -> settings.addresses()).readTimeout(settings.timeout())
        .connectTimeout(CONNECT_TIMEOUT).writeTimeout(DEADLINE)
        .proxy(settings.proxyPort() == 0 ? Proxy.NO_PROXY : new Proxy(Proxy.Type.HTTP, proxy))
        .sslSocketFactory(Pod.TLS.sslSocketFactory(), Pod.TLS.trustManager());
  }

  private record OkCaller(OkHttpClient http, List<Response> responses) implements Caller {
    OkCaller(OkHttpClient http) {
      this(http, new CopyOnWriteArrayList<>());
    }

    @Override
    public void limitReads(Duration timeout) {
      responses.getLast().body().source().timeout().timeout(timeout.toNanos(), TimeUnit.NANOSECONDS);
    }

    @Override
    public Reply send(String method, String url, Source source, Consumer<Runnable> started) throws IOException {
      Call call = http.newCall(new Request.Builder().url(url).method(method, source == null ? null : new Body(source)).build());
      started.accept(call::cancel);
      Response response = call.execute();
      responses.add(response);
      return new Reply(response.code(), response.headers().toString().lines().toList(), response.body().byteStream(), response);
    }

    @Override
    public void close() {
      http.connectionPool().evictAll();
    }
  }

  private static final class Body extends RequestBody {
    private final Caller.Source source;

    Body(Caller.Source source) {
      this.source = source;
    }

    @Override
    public MediaType contentType() {
      return MediaType.get("text/plain");
    }

    @Override
    public boolean isOneShot() {
      return true;
    }

    @Override
    public void writeTo(BufferedSink sink) throws IOException {
      source.writeTo(sink.outputStream());
    }
  }
}
