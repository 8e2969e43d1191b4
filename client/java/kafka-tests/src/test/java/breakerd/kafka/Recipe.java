package breakerd.kafka;

import breakerd.BreakerClient;
import breakerd.QueueWorker;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** The code of agent/docs/kafka.md. */
record Recipe(BreakerClient client, Payments payments, Producer<String, String> producer, String topic) {
  void run(Consumer<String, String> consumer, AtomicBoolean running) throws Exception {
    var backlog = new ArrayDeque<ConsumerRecord<String, String>>();
    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
    var worker = new QueueWorker<ConsumerRecord<String, String>>(client.service("payments"), 3,
        // charge sends the order's ID as its idempotency key.
        record -> payments.charge(record.value()), payments::check,
        (record, cause) -> producer.send(new ProducerRecord<>(topic + "-dlt", record.key(), record.value())).get());

    consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
      public void onPartitionsAssigned(Collection<TopicPartition> added) {}

      public void onPartitionsRevoked(Collection<TopicPartition> gone) {
        consumer.commitSync(offsets);
        onPartitionsLost(gone);
      }

      public void onPartitionsLost(Collection<TopicPartition> gone) {
        backlog.removeIf(record -> gone.contains(new TopicPartition(topic, record.partition())));
        offsets.keySet().removeAll(gone);
      }
    });
    try (consumer) {
      while (running.get()) {
        consumer.poll(Duration.ofMillis(backlog.isEmpty() ? 1000 : 10)).forEach(backlog::add);
        worker.runTurn(backlog, record ->
            offsets.put(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1)));
        consumer.commitAsync(Map.copyOf(offsets), null);
        if (backlog.isEmpty()) {
          consumer.resume(consumer.paused());
        } else {
          consumer.pause(consumer.assignment());
        }
      }
    }
  }
}
