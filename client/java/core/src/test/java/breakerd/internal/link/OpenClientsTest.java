package breakerd.internal.link;

import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.BreakerClient;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("system")
class OpenClientsTest {
  @Test
  void manyOpenClientsAreLoggedOnce() {
    var options = new BreakerClient.Options(Path.of("/nonexistent/agent.sock"), Duration.ofMillis(10), "");
    AtomicInteger warnings = new AtomicInteger();
    Logger logger = Logger.getLogger("breakerd");
    logger.setFilter(entry -> entry.getMessage().contains("many breakerd clients") && warnings.incrementAndGet() > 0);
    try {
      Stream.generate(() -> BreakerClient.create(options)).limit(OpenClients.MANY + 5).forEach(BreakerClient::close);
      assertEquals(0, warnings.get());
      List<BreakerClient> open = Stream.generate(() -> BreakerClient.create(options)).limit(OpenClients.MANY + 5).toList();
      open.forEach(BreakerClient::close);
      assertEquals(1, warnings.get());
    } finally {
      logger.setFilter(null);
    }
  }
}
