package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.internal.pool.PoolSize;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Two tables share ten connections, and twenty calls to one of them have begun. */
@Tag("system")
@StoppedClock
class ServicePoolTest {
  private final Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
  private final BreakerClient client =
      new BreakerClient(Link.start(new BreakerClient.Options(Path.of("/nonexistent/agent.sock"), null, ""), tallies));
  private final Service products = client.service("db/products");
  private List<CompletableFuture<Permit>> orders;

  @BeforeEach
  void fillTheShare() {
    client.flush();
    client.service("db").withPool(10);
    products.acquireAsync().join().report(Outcome.SUCCESS);
    orders = Stream.generate(client.service("db/orders")::acquireAsync).limit(20).toList();
    assertEquals(7, orders.stream().filter(CompletableFuture::isDone).count());
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void lockedNameIsRejectedWhileAnotherAnswers() {
    for (int answers = 0; answers < 40; answers++) {
      products.acquireAsync().join().report(Outcome.SUCCESS);
      VirtualClock.advance(Duration.ofMillis(100));
    }
    assertEquals("slow calls hold 7 of 10 connections, and the rest are reserved",
        orders.get(19).handle((permit, error) -> ((RejectedException) error).reason()).join());
    assertTrue(tallies.of(products).shareOf(tallies.pool(true)).takeReport().endsWith("\t0\t10\n"));
    orders.subList(0, 7).forEach(permit -> permit.join().report(Outcome.CANCELLED));
  }

  @Test
  void closingLosesNoCall() {
    client.close();
    orders.forEach(call -> call.join().report(Outcome.SUCCESS));
  }

  @Test
  void restartLosesNoCall() {
    List<CompletableFuture<Permit>> reads = Stream.generate(products::acquireAsync).limit(20).toList();
    VirtualClock.advance(Duration.ofSeconds(4));
    assertThrows(TimeoutException.class, () -> orders.get(7).get(1, TimeUnit.SECONDS));
    Stream.concat(reads.stream(), orders.stream()).map(call -> call.thenAccept(permit -> permit.report(Outcome.SUCCESS)))
        .toList().forEach(CompletableFuture::join);
  }
}
