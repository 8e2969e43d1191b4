package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Reserve;
import breakerd.internal.pool.Usage;
import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import java.lang.ref.WeakReference;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A client with 16 workers and no agent, whose pool counts request scopes. A service's share is twelve. */
@Tag("system")
@StoppedClock
class RequestCountTest {
  private final Tallies tallies = new Tallies(null, PoolSize.ofOption(16));
  private final BreakerClient client =
      new BreakerClient(Link.start(new BreakerClient.Options(Path.of("/nonexistent/agent.sock"), null, ""), tallies));
  private final Service pay = client.service("pay");
  private final Pool pool = tallies.pool(false);
  private final PoolShare share = tallies.of(pay).shareOf(pool);
  private final List<CompletableFuture<Permit>> started = new ArrayList<>();

  /** A usual latency of a minute keeps calls waiting for the whole test. */
  @BeforeEach
  void learn() {
    pool.adopt(share, new Reserve.Learned(20, 60_000_000, 0));
  }

  @AfterEach
  void nothingIsLeaked() throws InterruptedException {
    started.forEach(call -> call.cancel(false));
    started.stream().filter(call -> !call.isCompletedExceptionally()).forEach(call -> call.join().report(Outcome.CANCELLED));
    client.close();
    Conditions.await(() -> pool.usage(share).equals(new Usage(16, 0, 0, 0, 0, 0)));
    assertEquals(new Usage(16, 0, 0, 0, 0, 0), requests());
  }

  private static <T> T within(RequestScope scope, Supplier<T> code) {
    RequestScope.Entry entry = scope.enter();
    try (entry) {
      return code.get();
    }
  }

  private List<CompletableFuture<Permit>> start(RequestScope scope, Service service, int calls) {
    List<CompletableFuture<Permit>> permits = within(scope, () -> Stream.generate(service::acquireAsync).limit(calls).toList());
    started.addAll(permits);
    return permits;
  }

  private void startRequests(int requests, Service service, int calls) {
    Stream.generate(RequestScope::detached).limit(requests).forEach(scope -> start(scope, service, calls));
  }

  /** Returns what a call without a scope would see. */
  private Usage requests() {
    synchronized (pool) {
      // This claims the calls in slots.
      pool.heldWithQueued();
      return ScopeCounts.byRequest(pool.usage(share), null, share);
    }
  }

  @Test
  void parallelCallsHoldOneWorkerAlsoInReports() {
    startRequests(12, pay, 4);
    startRequests(1, pay, 4);
    assertEquals(new Usage(16, 12, 12, 12, 1, 1, 12, 1, 36, false, false, false), requests());
    assertEquals("12", share.takeReport().split("\t")[6]);
  }

  @Test
  void allowedRequestDoesNotWaitBehindOthers() {
    startRequests(12, pay, 1);
    RequestScope first = RequestScope.detached();
    start(first, pay, 1);
    CompletableFuture<Permit> other = start(RequestScope.detached(), pay, 1).get(0);
    List<CompletableFuture<Permit>> rest = start(first, pay, 2);
    started.get(0).join().report(Outcome.CANCELLED);
    rest.forEach(CompletableFuture::join);
    assertFalse(other.isDone());
    assertEquals(new Usage(16, 12, 12, 12, 1, 1, 12, 1, 2, false, false, false), requests());
  }

  @Test
  void requestWaitsUntilItsLastCallIsCancelled() {
    startRequests(12, pay, 1);
    List<CompletableFuture<Permit>> calls = start(RequestScope.detached(), pay, 2);
    calls.get(0).cancel(false);
    assertEquals(1, requests().waiting());
    calls.get(1).cancel(false);
    assertEquals(0, requests().waiting());
  }

  @Test
  void attemptUsesTheWorkerOfItsRequest() {
    RequestScope scope = RequestScope.detached();
    start(scope, pay, 1);
    startRequests(11, pay, 1);
    Service patient = pay.withWait(Duration.ofHours(1));
    start(scope, patient, 2).forEach(CompletableFuture::join);
    assertFalse(start(RequestScope.detached(), patient, 1).get(0).isDone());
    assertEquals(new Usage(16, 12, 12, 12, 0, 0, 12, 0, 2, false, false, false), requests());
  }

  @Test
  void nestedGuardsAndRestingStreamsCountOnce() {
    RequestScope scope = RequestScope.detached();
    Permit stream = start(scope, pay, 1).get(0).join();
    assertEquals(new Usage(16, 1, 1, 1, 0, 0, 1, 0, 1, false, false, false),
        within(scope, () -> client.service("page").execute(() -> pay.execute(this::requests))));
    stream.responded();
    assertEquals(0, requests().total());
    stream.reading();
    assertEquals(new Usage(16, 1, 1, 1, 0, 0, 1, 0, 0, false, false, false), requests());
  }

  @Test
  void callsMayOutliveTheirScopeAndDoNotKeepIt() throws InterruptedException {
    RequestScope scope = RequestScope.detached();
    WeakReference<RequestHistory> request = within(scope, () -> new WeakReference<>(RequestScope.current(null)));
    start(scope, pay, 3);
    scope.close();
    scope = null;
    assertEquals(1, requests().total());
    started.forEach(call -> call.join().report(Outcome.SUCCESS));
    started.clear();
    Conditions.collectUntil(() -> request.refersTo(null));
  }

  @Test
  void callInSlotMayEndWhileThePoolClaimsIt() {
    CompletableFuture<Void> calls = CompletableFuture.runAsync(() -> {
      for (int made = 0; made < 200_000; made++) {
        pool.leave(pool.enter(share, null, true, null, new RequestHistory()), Outcome.Result.SUCCESS, 0);
      }
    });
    while (!calls.isDone()) {
      assertTrue(pool.heldWithQueued() <= 1);
    }
    calls.join();
  }

  @Test
  void servicePoolCountsCallsAndLeavesConnectionsToSibling() {
    Service orders = client.service("db/orders").withPool(10);
    Service products = client.service("db/products");
    PoolShare table = tallies.of(orders).shareOf(pool);
    pool.adopt(table, new Reserve.Learned(20, 60_000_000, 0));
    products.execute(() -> 1);
    startRequests(3, orders, 4);
    assertEquals(7, started.stream().filter(CompletableFuture::isDone).count());
    assertEquals(new Usage(16, 2, 2, 2, 1, 1, 2, 1, 5, false, false, true),
        ScopeCounts.byRequest(pool.usage(table), null, table));
    assertTrue(start(RequestScope.detached(), products, 2).stream().allMatch(CompletableFuture::isDone));
  }

  @Test
  void serversBusyThreadsCapTheCounts() {
    assertEquals(new Usage(16, 3, 3, 2, 0, 0, 3, 0, 0, true, true, true),
        new Usage(16, 9, 8, 2, 4, 3, 7, 2, 5, true, true, true).atMost(3));
  }
}
