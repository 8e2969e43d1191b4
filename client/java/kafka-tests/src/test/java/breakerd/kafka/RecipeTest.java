package breakerd.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import breakerd.BreakerClient;
import breakerd.Service;
import breakerd.State;
import breakerd.kafka.Payments.Answer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Runs the recipe with a real broker, and the agent in the directory that the property {@code breakerd.programs} names. */
@Timeout(120)
@Tag("system")
class RecipeTest {
  private static final List<String> ORDERS = IntStream.range(0, 240).mapToObj("order-%03d"::formatted).toList();

  /** Calls a second. The orders are one batch, which then takes longer than the poll interval. */
  private static final int QUOTA = 20;

  private static Broker broker;

  private final String topic = UUID.randomUUID().toString();
  private final AtomicBoolean running = new AtomicBoolean(true);
  private final List<FutureTask<Void>> consumers = new ArrayList<>();
  private Process agent;
  private BreakerClient client;
  private Payments payments;

  @BeforeAll
  static void startBroker(@TempDir Path directory) throws Exception {
    broker = new Broker(directory);
  }

  @AfterAll
  static void stopBroker() {
    broker.stop();
  }

  @BeforeEach
  @Timeout(60)
  void start(@TempDir Path directory) throws Exception {
    String programs = Objects.requireNonNull(System.getProperty("breakerd.programs"), "breakerd.programs");
    Path socket = directory.resolve("agent.sock");
    Path configuration = Files.writeString(directory.resolve("agent.yaml"), "services: {}");
    var builder = new ProcessBuilder(programs + "/breakerd", "--socket", socket.toString(),
        "--config", configuration.toString(), "--gossip-listen", "off", "--http-listen", "off");
    builder.environment().clear();
    agent = builder.redirectErrorStream(true).redirectOutput(directory.resolve("agent.log").toFile()).start();
    payments = new Payments();
    await(() -> Files.exists(socket));
    client = BreakerClient.create(new BreakerClient.Options(socket, Duration.ofSeconds(1), "orders"));
    await(client::flush);
  }

  @AfterEach
  @Timeout(60)
  void stop() throws Exception {
    running.set(false);
    try {
      for (var consumer : consumers) {
        consumer.get();
      }
    } finally {
      agent.destroyForcibly().waitFor();
      payments.stop();
      client.close();
    }
  }

  @Test
  void theManualShowsTheTestedCode() throws Exception {
    String shown = Files.readString(Path.of("../../../agent/docs/kafka.md")).split("```(java)?\n")[1];
    String source = Files.readString(Path.of("src/test/java/breakerd/kafka/Recipe.java"));
    assertEquals(shown, source.split("throws Exception \\{\n|\n  }\n")[1].stripIndent() + "\n");
  }

  @Test
  void aQuotaEvictsAConsumerThatOnlyWaits() throws Exception {
    payments.callsPerSecond = QUOTA;
    broker.createTopic(topic, 1, ORDERS);
    Service service = client.service("payments").withWait(Duration.ofMinutes(5));
    try (var consumer = broker.consumer(topic, Map.of())) {
      consumer.subscribe(List.of(topic));
      while (payments.orders(Answer.CHARGED).isEmpty()) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          await(() -> service.call(() -> payments.charge(record.value())).statusCode() == 200);
        }
      }
      assertThrows(CommitFailedException.class, consumer::commitSync);
    }
  }

  @Test
  void aQuotaCausesNoEvictionAndNoDuplicates() throws Exception {
    payments.callsPerSecond = QUOTA;
    broker.createTopic(topic, 1, ORDERS);
    List<String> members = startConsumer(Map.of());
    await(() -> broker.committed(topic) == ORDERS.size());
    assertFalse(payments.orders(Answer.THROTTLED).isEmpty());
    assertEquals(members, broker.members(topic));
    assertEquals(ORDERS, payments.orders(Answer.CHARGED));
    assertEquals(List.of(), broker.deadLetters(topic));
  }

  @Test
  void anOutageUsesNoAttempts() throws Exception {
    payments.downAfter = 1;
    broker.createTopic(topic, 1, List.of("first", "poison", "last"));
    List<String> members = startConsumer(Map.of());
    await(() -> List.of(State.OPEN, State.HALF_OPEN).contains(client.service("payments").state()));
    Thread.sleep(Broker.POLL_INTERVAL.plusSeconds(2).toMillis());
    assertEquals(1, broker.committed(topic));
    assertEquals(List.of(), broker.deadLetters(topic));

    // Recover after a failed check, so that the record's next call is the first of four.
    await(() -> {
      synchronized (payments) {
        boolean isAfterCheck = payments.orders(Answer.DOWN).size() % 2 == 0;
        payments.downAfter = isAfterCheck ? Integer.MAX_VALUE : 1;
        return isAfterCheck;
      }
    });
    await(() -> broker.committed(topic) == 3);
    assertEquals(members, broker.members(topic));
    assertEquals(Collections.nCopies(4, "poison"), payments.orders(Answer.CRASHED));
    assertEquals(List.of("first", "last"), payments.orders(Answer.CHARGED));
    assertEquals(List.of("poison"), broker.deadLetters(topic));
  }

  @Test
  void badRecordsAreDeadLetteredEvenInARowOrAtTheEnd() throws Exception {
    List<String> orders = List.of("poison", "poison", "poison", "poison", "first", "invalid", "second", "poison");
    broker.createTopic(topic, 1, orders);
    startConsumer(Map.of("max.poll.records", "3"));
    await(() -> broker.committed(topic) == orders.size());
    assertEquals(List.of("first", "second"), payments.orders(Answer.CHARGED));
    assertEquals(List.of("poison", "poison", "poison", "poison", "invalid", "poison"), broker.deadLetters(topic));
  }

  @ParameterizedTest
  @CsvSource({"group.protocol,classic", "group.protocol,consumer",
      "partition.assignment.strategy,org.apache.kafka.clients.consumer.CooperativeStickyAssignor"})
  void aRebalanceDuringAnOutageLosesAndRepeatsNothing(String setting, String value) throws Exception {
    List<String> orders = ORDERS.subList(0, 40);
    payments.downAfter = 10;
    broker.createTopic(topic, 2, orders);
    startConsumer(Map.of(setting, value));
    startConsumer(Map.of(setting, value));
    await(() -> broker.members(topic).size() == 2);
    payments.downAfter = Integer.MAX_VALUE;
    await(() -> broker.committed(topic) == orders.size());
    assertEquals(orders, payments.orders(Answer.CHARGED).stream().sorted().toList());
    assertEquals(List.of(), broker.deadLetters(topic));
  }

  /** Returns the group's members, once any order has been charged. */
  private List<String> startConsumer(Map<String, String> settings) throws Exception {
    FutureTask<Void> consumer = new FutureTask<>(() -> {
      new Recipe(client, payments, broker.producer, topic).run(broker.consumer(topic, settings), running);
      return null;
    });
    consumers.add(consumer);
    new Thread(consumer).start();
    await(() -> !payments.orders(Answer.CHARGED).isEmpty());
    return broker.members(topic);
  }

  private static void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(100);
    }
  }
}
