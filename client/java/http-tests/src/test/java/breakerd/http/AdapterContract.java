package breakerd.http;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.RejectedException;
import breakerd.Service;
import breakerd.http.Caller.Mode;
import breakerd.http.Caller.Reply;
import breakerd.http.Caller.Settings;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;

/** What every adapter must do. */
@StoppedClock
abstract class AdapterContract {
  static final Duration CONNECT_TIMEOUT = Duration.ofHours(1);
  static final Duration IDLE = Duration.ofSeconds(1);
  static final List<InetAddress> LOOPBACK = List.of(InetAddress.getLoopbackAddress());

  final FakeBreakerClient client = new FakeBreakerClient();
  final ExecutorService threads = Executors.newCachedThreadPool();
  private final Deque<AutoCloseable> opened = new ArrayDeque<>();

  /** The client of new callers. */
  BreakerClient guarding = client;

  @TempDir Path sockets;

  private interface Act {
    String run(Caller caller, Pod pod) throws Exception;
  }

  /** {@code seen} is a part of what the caller sees, and {@code outcomes} is what the service's breaker gets. */
  private record Scenario(String name, String seen, String outcomes, Act act) {}

  abstract Caller create(Settings settings);

  @AfterEach
  void closeAll() throws Exception {
    threads.shutdownNow();
    while (!opened.isEmpty()) {
      opened.pop().close();
    }
  }

  private List<Scenario> scenarios() {
    return List.of(
        new Scenario("success", "ok", "success", (caller, pod) -> caller.get(pod.url("/")).text()),
        new Scenario("no content", "204", "success", (caller, pod) -> caller.get(pod.url("/status?204")).text()),
        new Scenario("head", "200", "success", (caller, pod) -> caller.send("HEAD", pod.url("/"), null, cancel -> {}).text()),
        new Scenario("compression", "unpacked", "success", (caller, pod) -> caller.get(pod.url("/gzip")).text()),
        new Scenario("errors", "status 500", "ignored http_500 success", (caller, pod) ->
            caller.get(pod.url("/status?404")).text() + caller.get(pod.url("/status?500")).text()
                + caller.post(pod.url("/"))),
        new Scenario("redirect", "ok", "success", (caller, pod) -> caller.get(pod.url("/redirect?/")).text()),
        new Scenario("redirect to an error", "status 500", "http_500", (caller, pod) ->
            caller.get(pod.url("/redirect?/status?500")).text()),
        new Scenario("retry of a status", "200", "success", (caller, pod) -> caller.get(pod.url("/busy-once")).text()),
        new Scenario("retry of a lost connection", "dropped once", "success success", (caller, pod) ->
            caller.get(pod.url("/")).text() + caller.get(pod.url("/drop-once")).text()),
        new Scenario("truncated body", "Exception", "connection_closed", (caller, pod) ->
            caller.get(pod.url("/truncated")).text()),
        new Scenario("download", "second", "success", (caller, pod) -> readInParts(caller, pod, "text/plain")),
        new Scenario("event stream", "second", "success", (caller, pod) -> readInParts(caller, pod, "text/event-stream")),
        new Scenario("upload", "xxx", "success", (caller, pod) -> caller.send("POST", pod.url("/"),
            out -> out.write("x".repeat(20_000).getBytes(StandardCharsets.UTF_8)), cancel -> {}).text()),
        new Scenario("failed source", "disk failed", "", (caller, pod) -> caller.send("POST", pod.url("/void"), out -> {
          throw new IOException("disk failed");
        }, cancel -> {}).text()),
        new Scenario("cancellation", "Exception", "abandoned", (caller, pod) -> {
          CompletableFuture<Runnable> cancel = new CompletableFuture<>();
          Future<String> result = threads.submit(() ->
              seen(() -> caller.send("GET", pod.url("/hang"), null, cancel::complete).text()));
          pod.hanging.acquire();
          cancel.get().run();
          // The type of the exception depends on where the cancellation meets the thread.
          return result.get().replaceAll(".*Exception.*", "Exception");
        }));
  }

  /** Compares what the caller, the server and the proxy see with what they see of an unguarded twin. */
  @TestFactory
  Stream<DynamicTest> changesNothingElse() {
    return Stream.of("http", "https", "proxy").flatMap(route -> scenarios().stream().map(scenario ->
        DynamicTest.dynamicTest(route + ": " + scenario.name(), () -> compare(route, scenario))));
  }

  private void compare(String route, Scenario scenario) throws Exception {
    try (Pod pod = new Pod("127.0.0.1", 0, !route.equals("http")); Forwarder proxy = new Forwarder(pod)) {
      List<Object> plain = null;
      for (Mode mode : Mode.values()) {
        pod.reset();
        proxy.tunnels.clear();
        client.reset();
        try (Caller caller = create(new Settings(mode, LOOPBACK, route.equals("proxy") ? proxy.port() : 0, DEADLINE))) {
          String seen = seen(() -> scenario.act().run(caller, pod));
          String label = route + ", " + scenario.name() + ", " + mode;
          assertTrue(seen.contains(scenario.seen()), label + ": " + seen);
          assertEquals(route.equals("proxy"), !proxy.tunnels.isEmpty(), label);
          List<Object> record = List.of(seen, List.copyOf(pod.requests), List.copyOf(proxy.tunnels));
          plain = plain == null ? record : plain;
          assertEquals(plain, record, label);
          assertEquals(mode == Mode.PLAIN ? "" : scenario.outcomes(), outcomes(pod.service()), label);
        }
      }
    }
  }

  @ParameterizedTest
  @EnumSource(names = {"GUARDED", "BALANCED"})
  void rejectionIsARefusedConnectionAndIsNotRetried(Mode mode) throws Exception {
    Pod pod = pod();
    client.openBreaker(pod.service());
    ConnectException refused = assertThrows(ConnectException.class, () -> caller(mode).get(pod.url("/")));
    assertInstanceOf(RejectedException.class, refused.getCause());
    assertEquals(1, client.rejections(pod.service()));
    assertEquals(List.of(), pod.requests);
  }

  @ParameterizedTest
  @EnumSource(names = {"GUARDED", "BALANCED"})
  void redirectToAnotherServiceIsThatServicesCall(Mode mode) throws Exception {
    Pod first = pod();
    Pod second = pod();
    String url = first.url("/redirect?" + second.url("/status?500"));
    assertEquals(500, caller(mode).status(url));
    client.openBreaker(second.service());
    assertInstanceOf(RejectedException.class, assertThrows(ConnectException.class, () -> caller(mode).get(url)).getCause());
    assertEquals(1, client.rejections(second.service()));
    assertEquals("http_500", outcomes(second.service()));
    client.closeBreaker(second.service());
    second.close();
    assertThrows(ConnectException.class, () -> caller(mode).get(url));
    assertEquals("success success success", outcomes(first.service()));
  }

  @ParameterizedTest
  @EnumSource(names = {"GUARDED", "BALANCED"})
  void timeoutAndRefusalCount(Mode mode) throws Exception {
    Pod pod = pod();
    Caller caller = keep(create(new Settings(mode, LOOPBACK, 0, Duration.ofMillis(100))));
    assertThrows(IOException.class, () -> caller.get(pod.url("/hang")));
    pod.close();
    assertThrows(ConnectException.class, () -> caller.get(pod.url("/")));
    assertEquals("timeout connect", outcomes(pod.service()));
  }

  @ParameterizedTest
  @EnumSource(names = {"GUARDED", "BALANCED"})
  void interruptedVirtualThreadAbandonsItsCall(Mode mode) throws Exception {
    Pod pod = pod();
    Caller caller = caller(mode);
    FutureTask<Reply> call = new FutureTask<>(() -> caller.get(pod.url("/hang")));
    Thread thread = Thread.startVirtualThread(call);
    pod.hanging.acquire();
    thread.interrupt();
    assertThrows(ExecutionException.class, call::get);
    assertEquals("abandoned", outcomes(pod.service()));
  }

  @Test
  void enclosingGuardCountsTheCallOnce() throws Exception {
    Pod pod = pod();
    Caller caller = caller(Mode.BALANCED);
    client.service(pod.service()).execute(() -> caller.status(pod.url("/")));
    client.service(pod.service()).execute(() -> caller.status(pod.url("/status?500")));
    assertEquals("success http_500", outcomes(pod.service()));
  }

  @Test
  void deadIdleConnectionIsAFailureThatNoGuardCounts() throws Exception {
    Pod pod = pod();
    Pod other = pod();
    Caller caller = caller(Mode.BALANCED);
    caller.status(pod.url("/"));
    caller.status(other.url("/"));
    VirtualClock.advance(IDLE);
    Service service = client.service(pod.service());
    Throwable error = service.execute(() -> new Error(caller.post(pod.url("/drop"))), lost -> lost);
    assertInstanceOf(IOException.class, error);
    assertTrue(service.retries().allows(error));
    assertEquals("success", outcomes(pod.service()));

    List<String> tried = new ArrayList<>();
    client.service(other.service()).repeatable().choose(List.of("a", "b"), instance -> {
      tried.add(instance);
      return caller.post(other.url("/drop-once"));
    });
    assertEquals(2, tried.size());
    assertThrows(IOException.class, () -> caller.post(other.url("/drop")));
    assertEquals("success success connect", outcomes(other.service()));
  }

  @Test
  void outageOfAllPodsAddsFewConnections() throws Exception {
    Pod pod = pod();
    pod.isSick = true;
    assertEquals(100, failures(caller(Mode.BALANCED), pod.url("/"), 100));
    assertEquals(11, pod.connections.size());
  }

  @Test
  void firstConnectionTestsAnAddressThatIsOutAndNoOtherGoesThere() throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out", "test");
    assertEquals(0, failures(callerOf(pods), out.url("/"), 3));
    for (int process = 0; process < 10; process++) {
      callerOf(pods).status(out.url("/"));
    }
    assertEquals(1, out.requests.size());
    assertEquals(List.of("testing " + out.service() + " " + out.instance()), agent.lines("testing .*"));
    String instances = String.join(",", pods.stream().map(Pod::instance).toList());
    assertEquals("lookup " + out.service() + " " + out.service() + " 0 " + instances, agent.lines("lookup .*").get(0));
  }

  @Test
  void testPassesSeveralIdleConnectionsAndLeavesACallInFlightAlone() throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    Caller caller = callerOf(pods.subList(0, 2));
    String url = out.url("/stream?text/plain");
    List<Reply> open = List.of(caller.get(url), caller.get(url), caller.get(url), caller.get(url));
    pods.get(1).resume.release(open.size());
    for (Reply reply : open.subList(1, open.size())) {
      reply.text();
    }
    agent.mark(out, "out", "test");
    assertEquals(0, failures(caller, out.url("/"), 5));
    assertEquals(1, out.requests.size());
    assertTrue(open.get(0).text().endsWith("firstsecond"));
  }

  @Test
  void addressThatIsNotOutIsTestedOnceAfterTenCalls() throws Exception {
    List<Pod> pods = pods();
    WeighingAgent agent = agent(pods.get(0));
    Caller caller = callerOf(pods);
    String url = pods.get(0).url("/");
    caller.status(url);
    Pod suspect = pods.get(inUse(pods) == pods.get(0) ? 1 : 0);
    agent.mark(suspect, "test");
    failures(caller, url, 9);
    assertEquals(0, suspect.requests.size());
    caller.status(url);
    assertEquals(1, suspect.requests.size());
    agent.mark(suspect, "out", "test");
    failures(caller, url, 15);
    assertEquals(1, suspect.requests.size());
    assertEquals(1, agent.lines("testing .*").size());
    assertFalse(agent.lines("lookup .*").isEmpty());
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void refusedOrSilentTestIsReportedAndItsRequestGoesElsewhere(boolean isSilent) throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    WeighingAgent agent = agent(out);
    agent.mark(out, "out");
    Caller caller = callerOf(pods);
    caller.status(out.url("/"));
    out.close();
    if (isSilent) {
      // Linux ignores further handshakes once the backlog is full.
      keep(new ServerSocket(out.address().getPort(), 1, out.address().getAddress()));
      keep(new Socket()).connect(out.address());
      keep(new Socket()).connect(out.address());
    }
    agent.mark(out, "out", "test");
    // The caller's own connect timeout is an hour, and Linux gives up after two minutes.
    assertTrue(threads.submit(() -> caller.post(out.url("/"))).get(DEADLINE.toSeconds(), TimeUnit.SECONDS).endsWith("ok a"));
    assertEquals(2, pods.stream().mapToInt(pod -> pod.requests.size()).sum());
    assertEquals(1, agent.lines("chosen \\S+ " + out.instance() + " 1 0 failure .*").size());
  }

  @Test
  void testThatFailsAfterItsRequestIsNotRepeated() throws Exception {
    List<Pod> pods = pods();
    Pod out = pods.get(0);
    agent(out).mark(out, "out", "test");
    assertThrows(IOException.class, () -> callerOf(pods).post(out.url("/drop")));
    assertEquals(out, inUse(pods));
  }

  @Test
  void singleAddressIsReportedWithoutASubscription() throws Exception {
    Pod pod = pod();
    WeighingAgent agent = agent(pod);
    caller(Mode.GUARDED).status(pod.url("/"));
    assertEquals(List.of(), agent.lines("lookup .*"));
    caller(Mode.BALANCED).status(pod.url("/"));
    assertEquals(List.of("lookup " + pod.service() + " " + pod.service() + " 0 " + pod.instance()),
        agent.lines("(lookup|choosing) .*"));
  }

  @Test
  void stalledStreamsAreTimeoutsOfTheServiceAndTheAddress() throws Exception {
    List<Pod> pods = pods();
    Pod pod = pods.get(0);
    WeighingAgent agent = agent(pod);
    Caller caller = callerOf(pods);
    timeOutAfter(0, caller, pod.url("/events?silent"), Duration.ofMillis(50));
    for (int call = 0; call < 5; call++) {
      caller.status(pod.url("/events?whole"));
    }
    assertEquals(List.of(), agent.lines(".* timeout .*"));
    // A stream with data stalls after a second.
    VirtualClock.running(() -> timeOutAfter(0, caller, pod.url("/events?silent"), Duration.ofMillis(1100)));
    VirtualClock.running(() -> timeOutAfter("first".length(), caller, pod.url("/events?first"), Duration.ofMillis(1100)));
    assertEquals(List.of("chosen", "report", "chosen", "report"),
        agent.lines(".* timeout .*").stream().map(line -> line.split(" ")[0]).toList());
  }

  /** Waits patiently for the headers and the first bytes of a response, and lets the next read time out. */
  private static IOException timeOutAfter(int bytes, Caller caller, String url, Duration timeout) throws IOException {
    Reply reply = caller.get(url);
    for (int read = 0; read < bytes; read++) {
      assertTrue(reply.body().read() >= 0);
    }
    caller.limitReads(timeout);
    return assertThrows(InterruptedIOException.class, reply::text);
  }

  /** Guards the following callers with an agent that weighs this pod's service. */
  WeighingAgent agent(Pod pod) throws IOException {
    WeighingAgent agent = keep(new WeighingAgent(sockets.resolve("a"), pod.service()));
    guarding = agent.client;
    return agent;
  }

  <T extends AutoCloseable> T keep(T resource) {
    opened.push(resource);
    return resource;
  }

  Pod pod() throws IOException {
    return keep(new Pod("127.0.0.1", 0, false));
  }

  /** Returns four pods with the same port. */
  List<Pod> pods() throws IOException {
    List<Pod> pods = new ArrayList<>();
    for (int index = 0; index < 4; index++) {
      pods.add(keep(new Pod("127.0.124." + (index + 1), index == 0 ? 0 : pods.get(0).address().getPort(), false)));
    }
    return pods;
  }

  static List<InetAddress> addresses(List<Pod> pods) {
    return pods.stream().map(pod -> pod.address().getAddress()).toList();
  }

  static Pod inUse(List<Pod> pods) {
    List<Pod> called = pods.stream().filter(pod -> !pod.requests.isEmpty()).toList();
    assertEquals(1, called.size());
    return called.get(0);
  }

  Caller caller(Mode mode) {
    return keep(create(new Settings(mode, LOOPBACK, 0, DEADLINE)));
  }

  private Caller callerOf(List<Pod> pods) {
    return keep(create(new Settings(Mode.BALANCED, addresses(pods), 0, DEADLINE)));
  }

  String outcomes(String service) {
    return String.join(" ", client.outcomes(service).stream()
        .map(outcome -> outcome.kind().isEmpty() ? outcome.result().name().toLowerCase(Locale.ROOT) : outcome.kind()).toList());
  }

  private static int failures(Caller caller, String url, int calls) throws IOException {
    int failures = 0;
    for (int call = 0; call < calls; call++) {
      failures += caller.status(url) == 200 ? 0 : 1;
    }
    return failures;
  }

  /** The server sends the second part only after the caller has read the first. */
  private static String readInParts(Caller caller, Pod pod, String type) throws IOException {
    Reply reply = caller.get(pod.url("/stream?" + type));
    char first = (char) reply.body().read();
    pod.resume.release();
    return first + reply.text();
  }

  private static String seen(Callable<String> act) throws Exception {
    try {
      return act.call();
    } catch (IOException error) {
      return error.toString();
    }
  }
}
