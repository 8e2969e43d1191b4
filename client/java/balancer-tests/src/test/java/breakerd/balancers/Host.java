package breakerd.balancers;

import static breakerd.testing.Conditions.DEADLINE;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.BreakerClient;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;

/** A real agent and its client. The property {@code breakerd.programs} names the directory of the programs. */
final class Host {
  private static final String PROGRAMS = Objects.requireNonNull(System.getProperty("breakerd.programs"), "breakerd.programs");

  final BreakerClient client;
  private final Path socket;
  private final Process agent;

  Host(Path directory, String configuration) throws IOException {
    socket = directory.resolve("agent.sock");
    Path file = Files.writeString(directory.resolve("agent.yaml"), configuration);
    ProcessBuilder builder = new ProcessBuilder(PROGRAMS + "/breakerd", "--socket", socket.toString(),
        "--config", file.toString(), "--gossip-listen", "off", "--http-listen", "off");
    builder.environment().clear();
    agent = builder.redirectErrorStream(true).redirectOutput(directory.resolve("agent.log").toFile()).start();
    client = BreakerClient.create(new BreakerClient.Options(socket, DEADLINE, "", ""));
    await().atMost(DEADLINE).until(client::isAgentAvailable);
  }

  /** Waits until calls succeed more often in a row than taking turns or chance allows. Each is counted before the next. */
  void awaitAvoidance(BooleanSupplier succeeds) {
    await().pollInSameThread().atMost(DEADLINE).until(() -> IntStream.range(0, 30).allMatch(call -> {
      boolean hasSucceeded = succeeds.getAsBoolean();
      client.flush();
      return hasSucceeded;
    }));
  }

  void forceOpen(String name) throws Exception {
    Process command = new ProcessBuilder(PROGRAMS + "/breakerctl", "--socket", socket.toString(),
        "--deadline", DEADLINE.toSeconds() + "s", "force-open", name).redirectErrorStream(true).start();
    String output = new String(command.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertEquals(0, command.waitFor(), output);
  }

  void stop() throws InterruptedException {
    client.close();
    agent.destroyForcibly().waitFor();
  }
}
