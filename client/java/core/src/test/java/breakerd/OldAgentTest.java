package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import java.io.IOException;
import java.io.InputStream;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@Tag("system")
@StoppedClock
class OldAgentTest {
  private static final String WARNING =
      "the breakerd agent is unavailable, so calls are allowed unguarded: the agent is too old; upgrade it to 0.2.5 or later";

  @TempDir Path directory;

  @ParameterizedTest
  @ValueSource(strings = {"BRKD\2\200\0\0heartbeat\t7\n", "BRKD\2\200\0\0heartbeat\n", "BRKD\15\0\1\0"})
  void isLoggedOnceAndLeftAloneUntilItIsUpgraded(String greeting) throws Exception {
    Path socket = directory.resolve("a");
    List<String> messages = new CopyOnWriteArrayList<>();
    Logger log = Logger.getLogger("breakerd");
    log.setFilter(entry -> messages.add(entry.getMessage()));
    try (BreakerClient client = BreakerClient.create(new BreakerClient.Options(socket, DEADLINE, "", ""))) {
      Service pay = client.service("pay");
      client.serves("shop");
      pay.execute(() -> 1);
      long began = System.nanoTime();
      try (ServerSocketChannel old = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
        old.bind(UnixDomainSocketAddress.of(socket));
        for (int connection = 0; connection < 4; connection++) {
          assertEquals(-1, nextByteAfter(greeting, old));
          Permit permit = pay.acquire();
          assertFalse(permit.isDecidedByAgent());
          permit.report(Outcome.SUCCESS);
        }
      }
      // Their pauses double from at least 50 ms.
      assertTrue(System.nanoTime() - began >= 350_000_000);
      assertEquals(1, messages.stream().filter(WARNING::equals).count(), messages::toString);

      Files.delete(socket);
      final ScriptedAgent agent = new ScriptedAgent(socket);
      Conditions.await(client::isAgentAvailable);
      assertThrows(RejectedException.class, pay::acquire);
      agent.stop();
    } finally {
      log.setFilter(null);
    }
  }

  private static int nextByteAfter(String greeting, ServerSocketChannel server) throws IOException {
    try (SocketChannel channel = server.accept(); InputStream received = Channels.newInputStream(channel)) {
      received.readNBytes(8);
      channel.write(StandardCharsets.ISO_8859_1.encode(greeting));
      return received.read();
    }
  }
}
