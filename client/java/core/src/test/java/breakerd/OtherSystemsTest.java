package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ConnectException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A program starts and makes its calls on a developer's machine, which has no agent. Only the system's name is imitated. */
@Tag("system")
class OtherSystemsTest {
  @Test
  void windows(@TempDir Path folder) throws Exception {
    check("Windows 11", folder.resolve("output"));
  }

  @Test
  void macOs(@TempDir Path folder) throws Exception {
    check("Mac OS X", folder.resolve("output"));
  }

  private static void check(String system, Path output) throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder builder = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
        "-cp", System.getProperty("java.class.path"), Program.class.getName(), system);
    builder.environment().clear();
    Process process = builder.redirectErrorStream(true).redirectOutput(output.toFile()).start();
    try {
      assertTrue(process.waitFor(DEADLINE.toSeconds(), TimeUnit.SECONDS));
    } finally {
      process.destroyForcibly();
    }
    List<String> lines = Files.readAllLines(output);
    assertEquals(List.of("calls: failed failed failed", "calls: failed failed rejected", "calls: failed failed rejected"),
        lines.stream().filter(line -> line.startsWith("calls: ")).toList(), lines.toString());
    String warning = "this system is " + system + "; the agent needs Linux";
    assertEquals(2, lines.stream().filter(line -> line.endsWith(warning)).count(), lines.toString());
  }

  /** Makes three failing calls with a plain client, a local breaker and the fake. */
  static final class Program {
    private Program() {}

    public static void main(String[] args) throws Exception {
      System.setProperty("os.name", args[0]);
      var options = new BreakerClient.Options(null, DEADLINE, null);
      FakeBreakerClient fake = new FakeBreakerClient();
      fake.openAfter("pay", 2);
      BreakerClient local = BreakerClient.create(options, new LocalBreaker(2, Duration.ofHours(1)));
      for (BreakerClient client : List.of(BreakerClient.create(options), local, fake)) {
        List<String> endings = new ArrayList<>();
        for (int call = 0; call < 3; call++) {
          endings.add(endingOfCall(client.service("pay")));
        }
        client.close();
        System.out.println("calls: " + String.join(" ", endings));
      }
    }

    private static String endingOfCall(Service service) throws Exception {
      try {
        return service.call(() -> {
          throw new ConnectException("down");
        });
      } catch (ConnectException expected) {
        return "failed";
      } catch (RejectedException expected) {
        return "rejected";
      }
    }
  }
}
