package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static breakerd.testing.Conditions.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Protocol.Limits;
import breakerd.Protocol.Mode;
import breakerd.internal.base.Threads;
import breakerd.internal.http.BodyWatch;
import breakerd.internal.pool.PoolSize;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.IOException;
import java.lang.ref.Cleaner;
import java.net.SocketTimeoutException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** What the agent gets for the streams of a prompt name. Each call has a permit, which is a probe unless it may be retried. */
@Tag("system")
@StoppedClock
class StalledStreamsTest {
  private static final Cleaner CLEANER = Cleaner.create();

  @TempDir Path directory;

  private final Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
  private ScriptedAgent agent;
  private BreakerClient client;
  private Service model;
  private int seen;

  @BeforeEach
  void learn() throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.mayRetry = true;
    agent.slots.release();
    var options = new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", "");
    client = new BreakerClient(Link.start(options, tallies));
    client.flush();
    model = client.service("model");
    for (int count = 0; count < 5; count++) {
      withData(open()).observe(() -> -1);
      assertEquals(List.of("permit success"), reports());
    }
  }

  @AfterEach
  void stop() throws IOException {
    client.close();
    agent.stop();
  }

  private BodyWatch open() {
    return new BodyWatch(model.acquire(), true, Outcome::ofException, CLEANER);
  }

  private static BodyWatch withData(BodyWatch stream) throws IOException {
    stream.observe(() -> 1);
    return stream;
  }

  private static void timeOut(BodyWatch stream, long millis) {
    assertThrows(SocketTimeoutException.class, () -> stream.observe(() -> {
      VirtualClock.advance(Duration.ofMillis(millis));
      throw new SocketTimeoutException();
    }));
  }

  private void failAfterErrorEvent() {
    assertThrows(IOException.class, () -> model.execute(() -> {
      withData(open()).noteClosed();
      throw new IOException("overloaded");
    }));
  }

  /** Returns the outcomes since the last call of this method. */
  private List<String> reports() {
    client.flush();
    List<String> fresh = agent.lines("(report|succeeded) .*").stream().skip(seen).map(line -> line.split(" "))
        .map(fields -> (fields[2].isEmpty() ? "" : "permit ") + (fields[0].equals("report") ? fields[3] : "success")).toList();
    seen += fresh.size();
    return fresh;
  }

  private boolean hasInFlight(int calls) {
    List<String> counts = agent.fields("used", 4);
    return !counts.isEmpty() && Integer.parseInt(counts.get(counts.size() - 1)) == calls
        && tallies.pool(false).usage(tallies.named("model").shareOf(tallies.pool(false))).endpoint() == calls;
  }

  @Test
  void openStreamsHoldNoSlotAndKeepTheLatencyOfTheirHeaders() throws Exception {
    tallies.named("model").limits = new Limits(Mode.OFF, 1);
    List<BodyWatch> streams = List.of(open(), open());
    assertEquals(List.of("permit cancelled", "permit cancelled"), reports());
    assertEquals(0, tallies.named("model").takenSlots.get());
    VirtualClock.advance(Duration.ofMillis(500));
    withData(streams.get(0)).noteClosed();
    assertEquals(List.of("success"), reports());
    assertTrue(agent.sum("succeeded", 4) < 500_000);
    streams.get(1).noteClosed();
    assertEquals(List.of("success"), reports());
  }

  @Test
  void stalledReadIsInFlightUntilAnotherThreadClosesIt() throws Exception {
    BodyWatch stream = open();
    CompletableFuture<Integer> data = new CompletableFuture<>();
    Threads.daemon("reader", new FutureTask<>(() -> stream.observe(() -> {
      VirtualClock.advance(Duration.ofMillis(600));
      return data.join();
    }))).start();
    await(() -> hasInFlight(1));
    assertEquals(0, tallies.named("model").takenSlots.get());
    stream.noteClosed();
    data.complete(-1);
    assertEquals(List.of("permit cancelled", "timeout"), reports());
    await(() -> hasInFlight(0));
  }

  @Test
  void timeoutThatRanOutWhileNobodyWasReadingIsNoStall() throws Exception {
    BodyWatch stream = open();
    VirtualClock.advance(Duration.ofMillis(200));
    timeOut(stream, 0);
    assertEquals(List.of("permit cancelled", "success"), reports());
  }

  @Test
  void unreadStreamIsASuccessButCanStillStall() throws Exception {
    BodyWatch unread = open();
    assertEquals(List.of("permit cancelled"), reports());
    VirtualClock.advance(Duration.ofSeconds(5));
    await(() -> reports().equals(List.of("success")));
    timeOut(unread, 200);
    assertEquals(List.of("timeout"), reports());
  }

  @Test
  void probeWaitsForItsStreamOnlyAfterAStall() throws IOException {
    agent.mayRetry = false;
    BodyWatch first = withData(open());
    assertEquals(List.of("permit success"), reports());
    timeOut(first, 1100);
    assertEquals(List.of("timeout"), reports());
    timeOut(open(), 200);
    assertEquals(List.of("permit timeout"), reports());
  }

  @Test
  void guardAroundTheReadingDecidesAndSoDoesItsNextProbe() {
    failAfterErrorEvent();
    assertEquals(List.of("permit cancelled", "failure"), reports());
    agent.mayRetry = false;
    failAfterErrorEvent();
    assertEquals(List.of("permit failure"), reports());
  }

  @Test
  void threeGoodProbesEndTheTrouble() throws IOException {
    failAfterErrorEvent();
    reports();
    agent.mayRetry = false;
    for (int count = 0; count < 3; count++) {
      BodyWatch probe = withData(open());
      assertEquals(List.of(), reports());
      probe.noteClosed();
      assertEquals(List.of("permit success"), reports());
    }
    open();
    assertEquals(List.of("permit success"), reports());
  }

  @Test
  void stallAfterASuccessIsLeftToAnOpenGuard() throws IOException {
    agent.mayRetry = false;
    model.execute(() -> {
      timeOut(open(), 200);
      return null;
    });
    assertEquals(List.of("permit success"), reports());
  }

  @Test
  void guardDoesNotHoldTheProbeOfAnUnreadStreamForLong() throws Exception {
    failAfterErrorEvent();
    reports();
    agent.mayRetry = false;
    model.execute(() -> {
      BodyWatch unread = open();
      assertEquals(List.of(), reports());
      VirtualClock.advance(Duration.ofSeconds(5));
      await(() -> reports().equals(List.of("permit success")));
      unread.noteClosed();
      return null;
    });
    assertEquals(List.of(), reports());
  }
}
