package breakerd.spring;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;

import java.time.Instant;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Fails a test that leaves a new thread, or a task of the library in a shared pool. */
final class NoThreadIsLeft implements BeforeEachCallback, AfterEachCallback {
  /** The pools of the JDK, JUnit and the HTTP clients, which also remain without a guard. */
  private static final Pattern POOLS = Pattern.compile(
      "(ForkJoinPool\\.commonPool|junit-|HttpClient-|Keep-Alive-|reactor-|boundedElastic-).*");

  private Set<Thread> before;

  @Override
  public void beforeEach(ExtensionContext context) throws ClassNotFoundException {
    // Starts the process's one thread for dropped responses.
    Class.forName(ObservedResponse.class.getName());
    before = Thread.getAllStackTraces().keySet();
  }

  @Override
  public void afterEach(ExtensionContext context) throws InterruptedException {
    Instant deadline = Instant.now().plus(DEADLINE);
    while (!left().isEmpty() && Instant.now().isBefore(deadline)) {
      Thread.sleep(50);
    }
    assertThat(left()).isEmpty();
  }

  private List<Thread> left() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> POOLS.matcher(thread.getName()).matches() ? runsLibrary(thread) : !before.contains(thread)).toList();
  }

  private static boolean runsLibrary(Thread thread) {
    return Stream.of(thread.getStackTrace()).anyMatch(frame -> frame.getClassName().startsWith("breakerd."));
  }
}
