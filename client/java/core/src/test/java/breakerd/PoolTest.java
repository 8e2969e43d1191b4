package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Protocol.Limits;
import breakerd.Protocol.Mode;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.Usage;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.lang.ref.WeakReference;
import java.lang.reflect.Proxy;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A client with eight workers and no agent. */
@Tag("system")
@StoppedClock
class PoolTest {
  private final Tallies tallies = new Tallies(null, PoolSize.ofOption(8));
  private final BreakerClient client =
      new BreakerClient(Link.start(new BreakerClient.Options(Path.of("/nonexistent/agent.sock"), null, ""), tallies));
  private final Service pay = client.service("pay");
  private final Pool pool = tallies.pool(false);
  private final PoolShare share = tallies.of(pay).shareOf(pool);
  private final List<Permit> held = new ArrayList<>();

  /** A usual latency of a minute keeps calls waiting for the whole test. */
  private void hold(int calls, long usualSeconds) {
    pool.adopt(share, new Reserve.Learned(20, usualSeconds * 1_000_000, 0));
    Stream.generate(pay::acquire).limit(calls).forEach(held::add);
  }

  private RejectedException rejectionAfterThePatience() {
    CompletableFuture<Permit> call = pay.acquireAsync();
    assertEquals(1, pool.usage(share).waiting());
    VirtualClock.advance(Duration.ofSeconds(3));
    return assertInstanceOf(RejectedException.class, assertThrows(ExecutionException.class, call::get).getCause());
  }

  @AfterEach
  void noWorkerIsLeaked() {
    held.forEach(permit -> permit.report(Outcome.CANCELLED));
    client.close();
    assertEquals(new Usage(8, 0, 0, 0, 0, 0), pool.usage(share));
  }

  @Test
  void reserveIsKeptOnlyIfItIsEnforced() {
    hold(6, 0);
    RejectedException rejected = rejectionAfterThePatience();
    assertEquals(List.of("pool_full", "closed", "slow calls hold 6 of 8 workers, and the rest are reserved"),
        List.of(rejected.code(), rejected.state(), rejected.reason()));
    share.tally.limits = new Limits(Mode.OFF, 0);
    held.add(pay.acquire());
    share.tally.limits = new Limits(Mode.SHADOW, 0);
    held.add(pay.acquire());
    assertEquals("pool pay 8 option 0 0 8 1 1 20 0 0\n", share.takeReport().replace('\t', ' '));
  }

  @Test
  void callsInAnHttpClientsQueueKeepTheirWorkers() {
    hold(6, 0);
    held.forEach(permit -> permit.setStage(Grant.QUEUED));
    assertEquals("pool_full", rejectionAfterThePatience().code());
  }

  @Test
  void namesShareTheirServiceAndWaitInOrder() {
    Service instance = client.service("pay/a");
    held.add(instance.acquire());
    hold(5, 60);
    CompletableFuture<Permit> first = instance.acquireAsync();
    CompletableFuture<Permit> second = pay.acquireAsync();
    assertEquals(new Usage(8, 6, 6, 5, 2, 2), pool.usage(share));
    held.get(1).report(Outcome.CANCELLED);
    held.add(first.join());
    assertFalse(second.isDone());
    second.cancel(false);
    assertEquals(new Usage(8, 6, 6, 4, 0, 0), pool.usage(share));
  }

  @Test
  void closingRejectsOnlyTheCallsWithAWait() {
    hold(6, 60);
    CompletableFuture<Permit> call = pay.acquireAsync();
    CompletableFuture<Permit> job = pay.withWait(Duration.ofHours(1)).acquireAsync();
    assertFalse(call.isDone() || job.isDone());
    client.close();
    assertEquals("pool_full", job.handle((permit, error) -> ((RejectedException) error).code()).join());
    held.get(0).report(Outcome.CANCELLED);
    held.add(call.join());
  }

  @Test
  void arrivalThatShowsCrowdReleasesEarlierCalls() {
    hold(6, 60);
    List<CompletableFuture<Permit>> waiting = List.of(pay.acquireAsync(), pay.acquireAsync());
    assertEquals(2, pool.usage(share).waiting());
    held.add(pay.acquire());
    assertEquals(9, pool.usage(share).own());
    waiting.forEach(permit -> held.add(permit.join()));
  }

  @Test
  void parallelCallsOfRequestAreNoCrowd() {
    hold(6, 60);
    RequestScope request = RequestScope.open();
    List<CompletableFuture<Permit>> calls = Stream.generate(pay::acquireAsync).limit(5).toList();
    request.close();
    assertEquals(new Usage(8, 6, 6, 6, 5, 5), pool.usage(share));
    held.get(0).report(Outcome.CANCELLED);
    assertEquals(10, pool.usage(share).own());
    calls.forEach(permit -> held.add(permit.join()));
  }

  @Test
  void firstAnswersAreLearnedInAnAmplePool() {
    IntStream.range(0, 20).forEach(call -> client.service("pay/a").execute(() -> 1));
    assertEquals(20, pool.learned(share).samples());
  }

  @Test
  void serviceIsForgottenWithItsNames() throws InterruptedException {
    WeakReference<ServiceShare> unused = new WeakReference<>(tallies.serviceShare(pool, "tax/a"));
    Conditions.collectUntil(() -> unused.refersTo(null));
    assertSame(share.service, tallies.serviceShare(pool, "pay/a"));
  }

  @Test
  void onlyUnreachablePermitsAreCancelled() throws InterruptedException {
    hold(1, 0);
    pay.acquire();
    pay.acquireAsync().join();
    pay.execute(pay::acquire);
    Conditions.collectUntil(() -> pool.usage(share).total() <= 1);
    share.tally.limits = new Limits(Mode.ENFORCE, 2);
    held.add(pay.acquire());
    assertEquals("max_concurrent", assertThrows(RejectedException.class, pay::acquire).code());
  }

  @Test
  void droppedInnerPermitLeavesTheWorkerToItsGuard() throws InterruptedException {
    pay.execute(() -> {
      pay.acquire();
      Conditions.collectUntil(() -> {
        Permit next = pay.acquire();
        boolean borrows = pool.usage(share).total() == 1;
        next.report(Outcome.CANCELLED);
        return borrows;
      });
      assertEquals(1, pool.usage(share).total());
      return null;
    });
  }

  @Test
  void nestedSiblingsCountOnce() {
    assertEquals(new Usage(8, 1, 1, 0, 0, 0),
        client.service("pay/a").execute(() -> client.service("pay/b").execute(() -> pool.usage(share))));
  }

  @Test
  void interruptedAndAsynchronousCallsDoNotWait() {
    hold(6, 60);
    Thread.currentThread().interrupt();
    assertThrows(RejectedException.class, pay::acquire);
    assertTrue(Thread.interrupted());
    assertEquals(1, pay.callAsync(() -> CompletableFuture.completedFuture(1)).join());
  }

  @Test
  void nestedGuardsHoldOneWorker() {
    hold(5, 60);
    client.service("checkout").execute(() -> {
      assertEquals(new Usage(8, 6, 6, 6, 0, 0), pay.execute(() -> pay.execute(() -> pool.usage(share))));
      assertEquals(new Usage(8, 6, 5, 5, 0, 0), pool.usage(share));
      return null;
    });
  }

  @Test
  void bodyHoldsWorkerOnlyWhileItIsRead() {
    hold(1, 0);
    held.get(0).responded();
    assertEquals(0, pool.usage(share).total());
    held.get(0).reading();
    assertEquals(1, pool.usage(share).total());
  }

  @Test
  void innerCallMayRaceWithTheEndOfItsOuterCall() {
    for (int round = 0; round < 500; round++) {
      pay.execute(() -> CompletableFuture.supplyAsync(() -> client.service("stock").execute(() -> 1),
          EnclosingGuards.current().around(ForkJoinPool.commonPool()))).join();
      assertEquals(0, pool.usage(share).total());
    }
  }

  @Test
  void unreadableExceptionFreesItsWorker() {
    RuntimeException error = new RuntimeException() {
      @Override
      public Throwable getCause() {
        throw new IllegalStateException();
      }
    };
    assertThrows(error.getClass(), () -> pay.classify((result, thrown) -> null).execute(() -> {
      throw error;
    }));
  }

  /** A response with a map of headers. */
  public interface Response extends HttpResponse<String> {
    Map<?, ?> getHeaders();
  }

  @Test
  void unreadableResponseFreesItsWorker() {
    // Looking up a name among these keys throws ClassCastException.
    Map<Integer, String> headers = new TreeMap<>(Map.of(1, ""));
    Object response = Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Response.class},
        (proxy, method, arguments) -> method.getName().equals("statusCode") ? 503 : headers);
    assertSame(response, pay.callAsync(() -> CompletableFuture.completedFuture(response)).getNow(null));
  }

  @Test
  void invalidVariableIsIgnoredAndInvalidOptionIsRefused() {
    assertEquals(List.of(32, 0, 0, 0, 0), Stream.of(" 32 ", "", "-1", "1000001", "many").map(PoolSize::parse).toList());
    assertThrows(IllegalArgumentException.class, () -> PoolSize.ofOption(-1));
  }
}
