package breakerd.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

/** A real Kafka broker on loopback. Each topic has a consumer group of the same name. */
final class Broker {
  static final Duration POLL_INTERVAL = Duration.ofSeconds(8);

  final Producer<String, String> producer;
  private final KafkaRaftServer server;
  private final Map<String, Object> connection;
  private final Admin admin;

  Broker(Path directory) throws Exception {
    Path file = directory.resolve("server.properties");
    InetAddress loopback = InetAddress.getByName("127.0.0.1");
    try (var clients = new ServerSocket(0, 1, loopback); var controller = new ServerSocket(0, 1, loopback)) {
      connection = Map.of("bootstrap.servers", "127.0.0.1:" + clients.getLocalPort());
      Files.writeString(file, """
          node.id=1
          process.roles=broker,controller
          listeners=PLAINTEXT://127.0.0.1:%1$d,CONTROLLER://127.0.0.1:%2$d
          controller.listener.names=CONTROLLER
          controller.quorum.voters=1@127.0.0.1:%2$d
          log.dirs=%3$s
          offsets.topic.replication.factor=1
          offsets.topic.num.partitions=1
          group.initial.rebalance.delay.ms=0
          """.formatted(clients.getLocalPort(), controller.getLocalPort(), directory.resolve("kafka")));
    }
    String[] format = {"format", "--cluster-id", Uuid.randomUuid().toString(), "--config", file.toString()};
    assertEquals(0, StorageTool.execute(format, System.out));
    server = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file.toString())), Time.SYSTEM);
    server.startup();
    admin = Admin.create(connection);
    producer = new KafkaProducer<>(connection, new StringSerializer(), new StringSerializer());
  }

  void createTopic(String topic, int partitions, List<String> values) throws Exception {
    admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 1), new NewTopic(topic + "-dlt", 1, (short) 1)))
        .all().get();
    for (int i = 0; i < values.size(); i++) {
      producer.send(new ProducerRecord<>(topic, i % partitions, null, values.get(i))).get();
    }
  }

  Consumer<String, String> consumer(String group, Map<String, String> overrides) {
    Map<String, Object> settings = new HashMap<>(connection);
    settings.putAll(Map.of("group.id", group, "enable.auto.commit", false, "auto.offset.reset", "earliest",
        "max.poll.interval.ms", (int) POLL_INTERVAL.toMillis()));
    settings.putAll(overrides);
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
  }

  long committed(String group) throws Exception {
    return admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().values().stream()
        .mapToLong(OffsetAndMetadata::offset).sum();
  }

  /** Returns the IDs of the members that have partitions. A classic consumer gets a new one after an eviction. */
  List<String> members(String group) throws Exception {
    return admin.describeConsumerGroups(List.of(group)).all().get().get(group).members().stream()
        .filter(member -> !member.assignment().topicPartitions().isEmpty()).map(member -> member.consumerId()).toList();
  }

  List<String> deadLetters(String topic) {
    var partition = new TopicPartition(topic + "-dlt", 0);
    List<String> values = new ArrayList<>();
    try (var reader = consumer(partition.topic(), Map.of())) {
      reader.assign(List.of(partition));
      long end = reader.endOffsets(List.of(partition)).get(partition);
      while (values.size() < end) {
        reader.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
      }
    }
    return values;
  }

  void stop() {
    producer.close();
    admin.close();
    server.shutdown();
    server.awaitShutdown();
  }
}
