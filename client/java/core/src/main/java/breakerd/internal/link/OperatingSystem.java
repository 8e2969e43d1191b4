package breakerd.internal.link;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** What differs between operating systems. */
final class OperatingSystem {
  private static final String NAME = System.getProperty("os.name");
  private static final boolean IS_LINUX = "Linux".equals(NAME);

  /** Follows the reason why no agent was reached. */
  static final String ADVICE = IS_LINUX ? "start breakerd, or set BREAKERD_SOCKET" : "the agent needs Linux";

  private OperatingSystem() {}

  /** Returns where an agent's socket may be, in order. Throws on a system that has no agent. */
  static List<Path> standardPaths() throws IOException {
    if (!IS_LINUX) {
      throw new IOException("this system is " + NAME + "; " + ADVICE);
    }
    List<Path> paths = new ArrayList<>(List.of(Path.of("/run/breakerd/agent.sock")));
    String runtime = System.getenv().getOrDefault("XDG_RUNTIME_DIR", "");
    if (runtime.startsWith("/")) {
      paths.add(Path.of(runtime, "breakerd/agent.sock"));
    }
    String temporary = System.getenv().getOrDefault("TMPDIR", "");
    try {
      Object user = Files.getAttribute(Path.of("/proc/self"), "unix:uid");
      Path shared = Path.of(temporary.startsWith("/") ? temporary : "/tmp", "breakerd-" + user);
      // Only this user may enter the directory, because another user's agent could reject every call.
      Map<String, Object> found = Files.readAttributes(shared, "unix:uid,mode", LinkOption.NOFOLLOW_LINKS);
      if (found.get("uid").equals(user) && ((Integer) found.get("mode") & 0077) == 0) {
        paths.add(shared.resolve("agent.sock"));
      }
      return paths;
    } catch (IOException absent) {
      return paths;
    }
  }
}
