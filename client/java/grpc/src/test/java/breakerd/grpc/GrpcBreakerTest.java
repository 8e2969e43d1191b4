package breakerd.grpc;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.LocalBreaker;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.RequestScope;
import breakerd.Scopes;
import breakerd.Service;
import breakerd.grpc.TextCalls.Reply;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptors;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.Deadline;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Server;
import io.grpc.Status.Code;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.StreamObserver;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;

/** The interceptors, with a real server and without an agent. */
@Timeout(value = 5, unit = TimeUnit.MINUTES, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
@Tag("system")
class GrpcBreakerTest {
  private static final String STOCK = "shop.Stock";
  private static final MethodDescriptor<String, String> GET = TextCalls.method(STOCK + "/Get", MethodType.UNARY);

  @TempDir Path directory;

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final ExecutorService callbacks = Executors.newSingleThreadExecutor(task -> new Thread(task, "callbacks"));
  private final List<Request> requests = new CopyOnWriteArrayList<>();
  private BreakerClient client = fake;
  private Server server;
  private ManagedChannel plain;

  private record Request(Object scope, Context context) {}

  @BeforeEach
  void start() throws Exception {
    server = TextCalls.server(this::answer, GET.getFullMethodName()).intercept(new GrpcBreaker(fake)).build().start();
    plain = TextCalls.channel("127.0.0.1:" + server.getPort()).executor(callbacks).build();
    await(() -> plain.getState(true) == ConnectivityState.READY);
  }

  @AfterEach
  void stop() throws InterruptedException {
    plain.shutdownNow().awaitTermination(DEADLINE.toSeconds(), TimeUnit.SECONDS);
    server.shutdownNow();
    callbacks.shutdown();
    client.close();
  }

  private void answer(String text, StreamObserver<String> response) {
    requests.add(new Request(Scopes.current(), Context.current()));
    switch (text) {
      case "hang" -> {}
      case "stay" -> response.onNext(text);
      case "OK" -> {
        response.onNext(text);
        response.onCompleted();
      }
      default -> response.onError(Code.valueOf(text).toStatus().withDescription("as asked").asException());
    }
  }

  private Channel guarded() {
    return ClientInterceptors.intercept(plain, new GrpcBreaker(client));
  }

  private ClientCall<String, String> call(MethodType type) {
    return call(type, DEADLINE.toMillis());
  }

  private ClientCall<String, String> call(MethodType type, long millis) {
    return call(type, Deadline.after(millis, TimeUnit.MILLISECONDS));
  }

  private ClientCall<String, String> call(MethodType type, Deadline deadline) {
    return guarded().newCall(GET.toBuilder().setType(type).build(), CallOptions.DEFAULT.withDeadline(deadline));
  }

  private String get(String text) {
    return ClientCalls.blockingUnaryCall(guarded(), GET, CallOptions.DEFAULT, text);
  }

  private List<Result> results() {
    return fake.outcomes(STOCK).stream().map(Outcome::result).filter(result -> result != Result.CANCELLED).toList();
  }

  private void openAndWait(Duration openTime) {
    var options = new BreakerClient.Options(directory.resolve("absent"), null, "", "");
    client = BreakerClient.create(options, new LocalBreaker(1, openTime)).withWait(Duration.ofHours(1));
    client.flush();
    client.service(STOCK).acquire().report(Outcome.TIMEOUT);
  }

  @ParameterizedTest
  @EnumSource
  void callerSeesWhatAnUnguardedChannelShows(MethodType type) {
    for (Code code : Code.values()) {
      Reply twin = TextCalls.send(plain.newCall(GET.toBuilder().setType(type).build(), CallOptions.DEFAULT), code.name());
      Reply reply = TextCalls.send(call(type), code.name());
      assertEquals(twin.status.join().toString(), reply.status.join().toString());
      assertEquals(List.of(twin.messages, twin.metadata), List.of(reply.messages, reply.metadata));
    }
    assertEquals(List.of("grpc_2", "", "grpc_8", "grpc_13", "grpc_14", "grpc_15"),
        fake.outcomes(STOCK).stream().filter(Outcome::isFailure).map(Outcome::kind).toList());
    assertEquals(Code.values().length, results().size());
  }

  @ParameterizedTest
  @EnumSource
  void rejectionIsUnavailableOnTheChannelsExecutor(MethodType type) {
    fake.openBreaker(STOCK);
    Reply reply = TextCalls.send(call(type), "OK");
    assertEquals(Code.UNAVAILABLE, reply.code());
    assertInstanceOf(RejectedException.class, reply.status.join().getCause());
    assertEquals("callbacks", reply.closingThread);
    assertInstanceOf(RejectedException.class, assertThrows(StatusRuntimeException.class, () -> get("OK")).getCause());
    assertEquals(List.of(), requests);
  }

  @ParameterizedTest
  @EnumSource
  @StoppedClock
  void hangIsATimeoutOrAbandoned(MethodType type) {
    // The call must be sent before its deadline passes. gRPC's timer then fires in real time.
    Deadline deadline = Deadline.after(300, TimeUnit.MILLISECONDS, new Deadline.Ticker() {
      @Override
      public long nanoTime() {
        return VirtualClock.nanoTime();
      }
    });
    Reply late = TextCalls.send(call(type, deadline), "hang");
    VirtualClock.advance(Duration.ofMillis(300));
    assertEquals(Code.DEADLINE_EXCEEDED, late.code());
    ClientCall<String, String> call = call(type);
    Reply reply = TextCalls.send(call, "hang");
    call.cancel("enough", null);
    assertEquals(Code.CANCELLED, reply.code());
    assertEquals(List.of(Result.TIMEOUT, Result.ABANDONED), results());
  }

  @Test
  void openStreamBecomesASuccess() throws InterruptedException {
    Reply reply = TextCalls.send(call(MethodType.SERVER_STREAMING), "stay");
    await(() -> results().equals(List.of(Result.SUCCESS)));
    assertFalse(reply.status.isDone());
  }

  @Test
  void callIsReportedAlthoughNobodyReadsIt() throws InterruptedException {
    // A blocking stub runs callbacks only while its caller reads or writes.
    CallOptions unread = CallOptions.DEFAULT.withExecutor(task -> {});
    MethodDescriptor<String, String> watch = GET.toBuilder().setType(MethodType.SERVER_STREAMING).build();
    ClientCall<String, String> call = guarded().newCall(watch, unread);
    TextCalls.send(call, "hang");
    call.cancel("enough", null);
    assertEquals(List.of(Result.ABANDONED), results());
    TextCalls.send(guarded().newCall(watch, unread), "stay");
    await(() -> results().equals(List.of(Result.ABANDONED, Result.SUCCESS)));
  }

  @Test
  void callersOwnActsDoNotCount() {
    ClientCall<String, String> upload = call(MethodType.CLIENT_STREAMING);
    Reply reply = TextCalls.open(upload);
    reply.ready.join();
    assertTrue(upload.isReady());
    upload.cancel("no data", null);
    assertEquals(Code.CANCELLED, reply.code());
    assertEquals(Code.DEADLINE_EXCEEDED, TextCalls.send(call(MethodType.UNARY, -1), "OK").code());
    CallOptions small = CallOptions.DEFAULT.withMaxInboundMessageSize(1);
    assertEquals(Code.RESOURCE_EXHAUSTED, TextCalls.send(guarded().newCall(GET, small), "OK").code());
    plain.shutdown();
    assertEquals(Code.UNAVAILABLE, TextCalls.send(call(MethodType.UNARY), "OK").code());
    assertEquals(List.of(Result.IGNORED), results());
  }

  @Test
  void nestedGuardCountsOnce() {
    assertEquals("OK", fake.service(STOCK).execute(() -> get("OK")));
    assertEquals("fallback", fake.service(STOCK).execute(() -> get("INTERNAL"), error -> "fallback"));
    assertEquals(List.of(Result.SUCCESS, Result.FAILURE), results());
  }

  @Test
  void functionNamesTheServiceUnlessItFails() {
    for (String name : Arrays.asList("stock", null)) {
      Channel named = ClientInterceptors.intercept(plain, new GrpcBreaker(fake, (channel, method) -> name));
      ClientCalls.blockingUnaryCall(named, GET, CallOptions.DEFAULT, "OK");
      assertEquals(List.of(Outcome.SUCCESS), fake.outcomes(name == null ? STOCK : name));
    }
  }

  @Test
  void waitingCallsAreSentAfterTheOutage() {
    openAndWait(Duration.ofMillis(300));
    List<Reply> replies = Stream.of(MethodType.values()).map(type -> TextCalls.send(call(type), "OK")).toList();
    assertEquals("OK", get("OK"));
    replies.forEach(reply -> assertEquals(List.of(Code.OK, List.of("OK")), List.of(reply.code(), reply.messages)));
  }

  @Test
  void callerEndsItsWait() throws Exception {
    openAndWait(Duration.ofMinutes(10));
    ClientCall<String, String> call = call(MethodType.BIDI_STREAMING);
    Reply cancelled = TextCalls.send(call, "OK");
    Context.CancellableContext context = Context.current().withCancellation();
    Reply orphaned = context.call(() -> TextCalls.send(call(MethodType.UNARY), "OK"));
    assertEquals(Code.DEADLINE_EXCEEDED, TextCalls.send(call(MethodType.UNARY, 100), "OK").code());
    assertFalse(call.isReady());
    call.cancel("enough", null);
    context.close();
    assertEquals(List.of(Code.CANCELLED, Code.CANCELLED), List.of(cancelled.code(), orphaned.code()));
    Thread.currentThread().interrupt();
    assertEquals(Code.CANCELLED, assertThrows(StatusRuntimeException.class, () -> get("OK")).getStatus().getCode());
    assertTrue(Thread.interrupted());
    assertEquals(List.of(), requests);
  }

  @ParameterizedTest
  @EnumSource
  void callFailsUncountedIfItsChannelTerminatesBeforeItsStart(MethodType type) throws InterruptedException {
    final List<ClientCall<String, String>> calls = List.of(call(type), call(type));
    assertTrue(plain.shutdown().awaitTermination(DEADLINE.toSeconds(), TimeUnit.SECONDS));
    assertEquals(Code.UNAVAILABLE, TextCalls.send(calls.get(0), "OK").code());
    // A terminated channel also releases gRPC's default executor, which then stops.
    callbacks.shutdown();
    assertEquals(Code.UNAVAILABLE, TextCalls.send(calls.get(1), "OK").code());
    assertEquals(List.of(), results());
  }

  @ParameterizedTest
  @EnumSource
  @StoppedClock
  void callFailsIfItsChannelTerminatesDuringItsWait(MethodType type) throws InterruptedException {
    var options = new BreakerClient.Options(directory.resolve("absent"), null, "", "");
    client = BreakerClient.create(options, null, 4).withWait(Duration.ofHours(1));
    client.flush();
    Service stock = client.service(STOCK);
    Stream.generate(stock::acquire).limit(30).forEach(permit -> permit.report(Outcome.SUCCESS));
    List<Permit> share = Stream.generate(stock::acquire).limit(3).toList();
    final Reply reply = TextCalls.send(call(type), "OK");
    assertTrue(plain.shutdown().awaitTermination(DEADLINE.toSeconds(), TimeUnit.SECONDS));
    callbacks.shutdown();
    share.forEach(permit -> permit.report(Outcome.CANCELLED));
    assertEquals(List.of(Code.UNAVAILABLE, List.of()), List.of(reply.code(), requests));
  }

  @Test
  void serverKeepsAScopeUntilItsCallEnds() throws InterruptedException {
    get("OK");
    ClientCall<String, String> call = call(MethodType.UNARY);
    TextCalls.send(call, "hang");
    await(() -> requests.size() == 2);
    assertNotNull(requests.get(1).scope());
    assertNotSame(requests.get(0).scope(), requests.get(1).scope());
    assertSame(requests.get(1).scope(), scopeInContext(requests.get(1)));
    call.cancel("enough", null);
    await(() -> requests.stream().allMatch(request -> scopeInContext(request) == null));
  }

  private static Object scopeInContext(Request request) {
    RequestScope.Entry entry = ServedCall.enterScopeOf(request.context());
    try (entry) {
      return Scopes.current();
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"10.0.0.5", "[::1]", "[fd00::]", "[fd00:0:0:10::5]", "[fd00::1:0:0:1:1]", "[fd00:0:1:2:3:4:5:6]"})
  void endpointHasTheNameOfOtherLanguages(String host) {
    assertEquals(host + ":80", ReadyEndpoints.nameOf(new InetSocketAddress(host, 80)));
  }
}
