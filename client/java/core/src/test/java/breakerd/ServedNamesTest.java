package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** What the agent learns from {@link BreakerClient#serves}. */
@Tag("system")
@StoppedClock
class ServedNamesTest {
  @TempDir Path directory;

  @Test
  void everyConnectionGetsTheFirstValidNamesOnce() throws Exception {
    Path socket = directory.resolve("a");
    List<String> expected = IntStream.range(0, 64).mapToObj(index -> "shop.S" + index).sorted().toList();
    try (BreakerClient client = BreakerClient.create(new BreakerClient.Options(socket, DEADLINE, "", ""))) {
      client.serves("two\nlines");
      client.serves("shop.S0");
      for (int connection = 0; connection < 2; connection++) {
        Files.deleteIfExists(socket);
        ScriptedAgent agent = new ScriptedAgent(socket);
        Conditions.await(client::isAgentAvailable);
        IntStream.range(0, 70).forEach(index -> client.serves("shop.S" + index));
        assertTrue(client.flush());
        assertEquals(expected, agent.fields("serves", 1).stream().sorted().toList());
        agent.stop();
        Conditions.await(() -> !client.isAgentAvailable());
      }
    }
  }
}
