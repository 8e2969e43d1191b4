package breakerd.internal.choose;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import breakerd.internal.base.Outbox;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class LookupReportsTest {
  private final Outbox outbox = new Outbox();
  private final LookupReports lookups = new LookupReports("pay", outbox);

  @Test
  void anUnchangedAnswerIsLeftOutForFiveSeconds() {
    outbox.noteHeartbeat();
    lookups.report("pay:80", List.of("a", "b"), 0);
    lookups.report("pay:80", List.of("b", "a"), 1);
    lookups.report("pay:80", List.of("a"), 2);
    lookups.report("pay:80", List.of("a"), TimeUnit.SECONDS.toNanos(6));
    assertEquals(List.of("lookup pay pay:80 0 a,b", "lookup pay pay:80 0 a", "lookup pay pay:80 0 a"), sent());
  }

  @Test
  void aLongAnswerIsContinued() {
    outbox.noteHeartbeat();
    List<String> names = IntStream.range(0, 65).mapToObj(String::valueOf).toList();
    lookups.report("pay:80", names, 0);
    assertEquals(List.of("lookup pay pay:80 0 " + String.join(",", names.subList(0, 64)), "lookup pay pay:80 1 64"), sent());
  }

  @Test
  void aBoundedNumberOfAnswersWaitsForTheConnection() {
    IntStream.range(0, 1_000).forEach(index -> lookups.report("pay:80", List.of("a" + index), 0));
    assertEquals(List.of(), sent());
    outbox.noteHeartbeat();
    assertNotEquals(Long.MAX_VALUE, outbox.nanosUntilDue());
    assertEquals(256, sent().size());
  }

  private List<String> sent() {
    return outbox.take(Outbox.Discard.NONE).replace('\t', ' ').lines().toList();
  }
}
