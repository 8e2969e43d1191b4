package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.internal.base.Threads;
import breakerd.internal.pool.Usage;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The test plays the agent on the caller's own thread, so a call that blocks gets no answer. */
@Tag("system")
@StoppedClock
class LinkTest {
  private static final String POOL_WAIT = "rejected  pay closed pool_wait own ";
  private static final String AN_HOUR = "3600000000";

  @TempDir Path directory;

  private BreakerClient client;
  private SocketChannel agent;
  private BufferedReader lines;

  private Service connect(Duration deadline) throws Exception {
    return connect(deadline, 0);
  }

  private Service connect(Duration deadline, int workers) throws Exception {
    Path socket = directory.resolve("a");
    try (ServerSocketChannel server = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
      server.bind(UnixDomainSocketAddress.of(socket));
      client = BreakerClient.create(
          new BreakerClient.Options(socket, deadline, "", ""), new LocalBreaker(2, Duration.ofNanos(1)), workers);
      agent = server.accept();
    }
    lines = new BufferedReader(Channels.newReader(agent, StandardCharsets.ISO_8859_1));
    send("BRKD\2\200\0\0heartbeat 8");
    assertEquals(8, lines.skip(8));
    Conditions.await(client::isAgentAvailable);
    return client.service("pay");
  }

  private void send(String line) throws IOException {
    agent.write(StandardCharsets.ISO_8859_1.encode(line.replace(' ', '\t') + "\n"));
  }

  /** Skips the lines that are sent in passing, unless it expects one of them. */
  private String expect(String start) throws IOException {
    String line;
    do {
      line = lines.readLine().replace('\t', ' ');
    } while (line.matches("(used|caller|pool|lag) .*") && !line.startsWith(start));
    assertTrue(line.startsWith(start), line);
    return line;
  }

  private static Usage usage(Service service) {
    PoolShare share = service.tally.shares[0];
    return share.pool.usage(share);
  }

  private static String rejectionOf(Future<?> call) {
    return assertInstanceOf(RejectedException.class, assertThrows(ExecutionException.class, call::get).getCause()).code();
  }

  @AfterEach
  void close() throws IOException {
    agent.close();
    client.close();
  }

  @Test
  void asynchronousAcquireGetsItsAnswerOrReturnsThePermit() throws Exception {
    Service pay = connect(DEADLINE);
    List<CompletableFuture<Permit>> permits = List.of(pay.acquireAsync(), pay.acquireAsync(), pay.acquireAsync());
    for (CompletableFuture<Permit> permit : permits) {
      expect("acquire pay 0");
      assertFalse(permit.isDone());
    }
    permits.get(2).cancel(false);
    send("granted  p1 1000000  1\nrejected  pay open\ngranted  p2 1000000  1");
    assertTrue(permits.get(0).get().isDecidedByAgent() && client.isAgentAvailable());
    assertInstanceOf(RejectedException.class, assertThrows(ExecutionException.class, permits.get(1)::get).getCause());
    expect("report pay p2 cancelled");
  }

  @Test
  void timersEndCallsWhileTheCommonPoolHangs() throws Exception {
    Service pay = connect(DEADLINE);
    Semaphore hang = new Semaphore(0);
    Supplier<CompletableFuture<Void>> blocking = () -> CompletableFuture.runAsync(hang::acquireUninterruptibly);
    try {
      for (int blocked = 0; blocked < ForkJoinPool.commonPool().getParallelism(); blocked++) {
        blocking.get();
      }
      CompletableFuture<Permit> delayed = pay.acquireAsync();
      expect("acquire pay 0");
      send("rejected 1000 pay open");
      CompletableFuture<Void> late = pay.acquireAsync().thenCompose(permit -> pay.start(permit, blocking));
      expect("acquire pay 0");
      send("granted  p1 1000000 1000 1");
      assertInstanceOf(TimeoutException.class, assertThrows(ExecutionException.class, late::get).getCause());
      assertInstanceOf(RejectedException.class, assertThrows(ExecutionException.class, delayed::get).getCause());
    } finally {
      hang.release(Integer.MAX_VALUE);
    }
  }

  @Test
  void listenersAndThreadsHaveTheClassLoaderOfTheApplication() throws Exception {
    Service pay = connect(DEADLINE);
    agent.close();
    ClassLoader application = new ClassLoader() {};
    CompletableFuture<ClassLoader> seen = new CompletableFuture<>();
    Threads.withClassLoader(application,
        () -> client.listen(event -> seen.complete(Thread.currentThread().getContextClassLoader())));
    pay.acquire().report(Outcome.TIMEOUT);
    pay.acquire().report(Outcome.TIMEOUT);
    assertSame(application, seen.get());
    Threads.withClassLoader(application, () -> assertSame(application, Threads.daemon("any", () -> {}).getContextClassLoader()));
  }

  @Test
  void asynchronousAcquireOutlastsFrozenAgent() throws Exception {
    assertFalse(connect(Duration.ofMillis(20)).acquireAsync().get().isDecidedByAgent());
  }

  @Test
  void firstCallAfterRetryHintAsksAgent() throws Exception {
    Service pay = connect(DEADLINE);
    pay.knownState();
    expect("watch pay");
    send("decision pay t 0  0 none 0 pay open failure_rate own 1 down");
    Conditions.await(() -> pay.knownState() == State.OPEN);
    VirtualClock.advance(Duration.ofMillis(1));
    assertFalse(pay.acquireAsync().isDone());
    Throwable next = assertThrows(ExecutionException.class, pay.acquireAsync()::get).getCause();
    assertEquals("failure_rate", assertInstanceOf(RejectedException.class, next).code());
  }

  @Test
  void claimsAndKindsOfPolicyAreExchangedAndAForgottenServiceIsWatched() throws Exception {
    Service pay = connect(DEADLINE);
    pay.claim("cart");
    expect("claim pay cart");
    assertEquals(State.UNKNOWN, pay.knownState());
    expect("watch pay");
    send("decision pay t 1000000  1 none 0 pay closed  own   0 1");
    Conditions.await(() -> pay.policyKind() == PolicyKind.SHADOW);
    send("forget pay\nheartbeat 8");
    expect("watch pay");
    client.service("tax").claim("x".repeat(201));
    expect("claim tax " + "x".repeat(66));
  }

  @Test
  void poolIsReportedAndItsLimitOutlastsTheAgent() throws Exception {
    Service pay = connect(DEADLINE);
    CompletableFuture<Permit> granted = pay.acquireAsync();
    expect("acquire pay");
    send("heartbeat 8\nheartbeat 8");
    expect("pool pay 10000 default 0 0 1 0 0 0 0 0");
    send("limits pay enforce 1\ngranted  p1 1000000  1");
    Permit held = granted.get();
    agent.close();
    assertEquals("1 call in flight (max_concurrent)", assertThrows(RejectedException.class, pay::acquire).reason());
    assertEquals("max_concurrent", assertThrows(RejectedException.class, pay.withoutBreaker()::acquire).code());
    held.report(Outcome.SUCCESS);
    assertEquals(3, pay.execute(() -> 1) + pay.withoutBreaker().execute(() -> 1) + pay.execute(() -> 1));
  }

  @Test
  void newProcessAdoptsWhatTheAgentKnows() throws Exception {
    Service pay = connect(DEADLINE, 3).withoutBreaker();
    List<Permit> permits = List.of(pay.acquire(), pay.acquire());
    send("heartbeat 8\nheartbeat 8");
    expect("pool pay 3 option 0 0 2 0 0 0 0 0");
    CompletableFuture<Permit> early = pay.acquireAsync();
    assertEquals(1, usage(pay).waiting());
    VirtualClock.advance(Duration.ofMillis(250));
    early.get().report(Outcome.CANCELLED);
    send("limits pay enforce 0 50 60000000 7\nheartbeat 8\nheartbeat 8");
    expect("pool pay 3 option 0 0 2 0 0 50 60000000 7");
    CompletableFuture<Permit> waiting = pay.acquireAsync();
    assertFalse(waiting.isDone());
    send("limits pay off 0");
    waiting.get().report(Outcome.CANCELLED);
    permits.forEach(permit -> permit.report(Outcome.CANCELLED));
  }

  @Test
  void heldCallKeepsItsWorkerAndAsksAgain() throws Exception {
    Service pay = connect(DEADLINE, 100);
    List<BreakerEvent> events = new CopyOnWriteArrayList<>();
    client.listen(events::add);
    for (boolean blocks : List.of(true, false)) {
      final CompletableFuture<Permit> call = blocks ? CompletableFuture.supplyAsync(pay::acquire) : pay.acquireAsync();
      expect("acquire pay 0");
      send(POOL_WAIT);
      expect("acquire pay 0");
      assertEquals(1, usage(pay).own());
      VirtualClock.advance(Duration.ofSeconds(1));
      send("granted  p1 1000000  1");
      call.get().report(Outcome.SUCCESS);
      assertTrue(Long.parseLong(expect("report pay p1 success").split(" ")[4]) < 1_000_000, "the wait is no latency");
    }
    assertEquals(List.of(), events);
  }

  @Test
  void heldCallEndsWithItsCaller() throws Exception {
    Service pay = connect(DEADLINE, 100);
    CompletableFuture<Permit> cancelled = pay.acquireAsync();
    FutureTask<Permit> interrupted = new FutureTask<>(pay::acquire);
    Thread thread = Threads.daemon("caller", interrupted);
    thread.start();
    for (int call = 0; call < 2; call++) {
      expect("acquire pay 0");
      send(POOL_WAIT + AN_HOUR);
    }
    cancelled.cancel(false);
    thread.interrupt();
    assertEquals("calls_overdue", rejectionOf(interrupted));
    Conditions.await(() -> usage(pay).own() == 0);
    CompletableFuture.runAsync(client::flush);
    expect("sync");
  }

  @Test
  void heldCallOutlastsTheAgent() throws Exception {
    CompletableFuture<Permit> call = connect(DEADLINE).acquireAsync();
    expect("acquire pay 0");
    send(POOL_WAIT);
    agent.close();
    assertFalse(call.get().isDecidedByAgent());
  }

  @Test
  void callThatCannotWaitIsAllowedInKnownPool() throws Exception {
    CompletableFuture<Permit> call = connect(DEADLINE, 100).asynchronous().acquireAsync();
    expect("acquire pay 0");
    send(POOL_WAIT + AN_HOUR);
    call.get().report(Outcome.SUCCESS);
    expect("succeeded pay");
  }

  @Test
  void callThatCannotWaitIsRejectedInUnknownPool() throws Exception {
    Service pay = connect(DEADLINE);
    Future<?> call = CompletableFuture.supplyAsync(() -> pay.callAsync(() -> null).join());
    expect("acquire pay 0");
    send(POOL_WAIT + AN_HOUR);
    assertEquals("calls_overdue", rejectionOf(call));
    expect("used pay 0 1 0");
  }

  @Test
  void localProbeCoversCallToAnInstance() throws Exception {
    Service pay = connect(DEADLINE);
    agent.close();
    Runnable fail = () -> pay.acquire().report(Outcome.TIMEOUT);
    Runnable succeed = () -> pay.execute(() -> client.service("pay/a").execute(() -> 1));
    assertEquals(List.of(State.CLOSED, State.CLOSED, State.CLOSED, State.HALF_OPEN, State.CLOSED),
        List.of(fail, succeed, fail, fail, succeed).stream().map(call -> {
          call.run();
          return pay.state();
        }).toList());
  }
}
