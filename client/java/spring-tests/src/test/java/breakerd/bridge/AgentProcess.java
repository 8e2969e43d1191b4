package breakerd.bridge;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Objects;

/** A real agent with its own socket. The property {@code breakerd.programs} names the directory of its programs. */
final class AgentProcess {
  private static final String PROGRAMS = Objects.requireNonNull(System.getProperty("breakerd.programs"), "breakerd.programs");

  final Path socket;
  private final Path directory;
  private Process process;

  AgentProcess(Path directory, String configuration) throws IOException {
    this.directory = directory;
    socket = directory.resolve("agent.sock");
    Files.writeString(directory.resolve("agent.yaml"), configuration);
  }

  void start() throws IOException {
    if (process == null || !process.isAlive()) {
      ProcessBuilder builder = new ProcessBuilder(PROGRAMS + "/breakerd", "--socket", socket.toString(),
          "--config", directory + "/agent.yaml", "--gossip-listen", "off", "--http-listen", "off");
      builder.environment().clear();
      process = builder.redirectErrorStream(true).redirectOutput(directory.resolve("agent.log").toFile()).start();
    }
  }

  String control(String verb, String argument) throws Exception {
    return run(PROGRAMS + "/breakerctl", "--socket", socket.toString(), "--deadline", DEADLINE.toSeconds() + "s",
        "--namespace", "shop", verb, argument);
  }

  void reload(String configuration) throws Exception {
    Files.writeString(directory.resolve("agent.yaml"), configuration);
    signal("HUP");
  }

  void signal(String name) throws Exception {
    run("sh", "-c", "kill -" + name + " " + process.pid());
  }

  /** Returns once the agent has stopped, because its other threads answer until one has taken the signal. */
  void freeze() throws Exception {
    signal("STOP");
    Path status = Path.of("/proc/" + process.pid() + "/status");
    await().atMost(DEADLINE).until(() -> Files.readString(status).contains("(stopped)"));
  }

  void kill() throws InterruptedException {
    process.destroyForcibly().waitFor();
  }

  private static String run(String... command) throws Exception {
    Process child = new ProcessBuilder(command).redirectErrorStream(true).start();
    String output = new String(child.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertThat(child.waitFor()).as(output).isZero();
    return output;
  }
}
