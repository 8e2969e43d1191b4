package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Lists that repeat their instances, whose names are their positions. Sixteen calls are in flight, and one in 19 fails. */
@Tag("system")
@StoppedClock
class SharesTest {
  private static final int CALLS = 6000;

  @TempDir Path directory;

  private BreakerClient client;
  private ScriptedAgent agent;

  private void connect(String weights) throws IOException {
    agent = new ScriptedAgent(directory.resolve("a"));
    agent.weights = weights;
    client = BreakerClient.create(new BreakerClient.Options(directory.resolve("a"), DEADLINE, "", ""));
    client.flush();
  }

  private static String pick(Route route, List<String> entries) {
    CompletableFuture<Void> answered = new CompletableFuture<>();
    return route.pickInTurn(entries, () -> answered.complete(null))
        .orElseGet(() -> answered.thenApply(done -> pick(route, entries)).join());
  }

  private double[] calls(int... shares) {
    List<String> entries = new ArrayList<>();
    for (int instance = 0; instance < shares.length; instance++) {
      entries.addAll(Collections.nCopies(shares[instance], String.valueOf(instance)));
    }
    double[] calls = new double[shares.length];
    Deque<Route.Attempt> inFlight = new ArrayDeque<>();
    for (int made = 0; made < CALLS; made++) {
      Route route = client.service("pay").route();
      String entry = pick(route, entries);
      calls[Integer.parseInt(entry)]++;
      inFlight.add(route.begin(entry));
      if (inFlight.size() > 16) {
        inFlight.remove().end(made % 19 == 0 ? Outcome.of(Outcome.Result.FAILURE, "http_500") : Outcome.SUCCESS);
      }
    }
    return calls;
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void healthyInstancesKeepTheirShares() throws IOException {
    connect("weights pay 0 0 0");
    assertArrayEquals(new double[] {5940, 60}, calls(99, 1));
    assertArrayEquals(new double[] {5400, 600}, calls(9, 1));
    assertArrayEquals(new double[] {3000, 2000, 1000}, calls(3, 2, 1));
  }

  @Test
  void theAgentIsToldTheNumberOfInstances() throws IOException {
    connect("weights pay 0 0 0");
    calls(99, 1);
    assertEquals(List.of("choosing pay 2"), agent.lines("choosing .*").stream().distinct().toList());
  }

  @Test
  void sickInstancesLoseTheirTurns() throws IOException {
    connect("weight pay 1 1 1 0\nweights pay 0 0 0");
    assertArrayEquals(new double[] {CALLS, 0}, calls(1, 99), 10);
    assertArrayEquals(new double[] {CALLS, 0}, calls(99, 1), 10);
    assertArrayEquals(new double[] {4500, 0, 1500}, calls(3, 2, 1), 10);
  }

  @Test
  void equallySickInstancesKeepTheirShares() throws IOException {
    connect("weight pay 0 1 1 0\nweight pay 1 1 1 0\nweights pay 0 0 0");
    assertArrayEquals(new double[] {5400, 600}, calls(9, 1), 150);
  }

  @Test
  void spreadCallsSkipOnlyRejectingInstances() throws IOException {
    connect("weight pay 0 1 1 0\nweight pay 1 0 0 1\nweights pay 0 0 1000000");
    assertArrayEquals(new double[] {4500, 0, 1500}, calls(3, 2, 1));
  }
}
