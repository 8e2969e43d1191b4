package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class OpenStreamTest {
  private static final Outcome CUT = Outcome.of(Outcome.Result.FAILURE, "connection_closed");

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service model = fake.service("model");

  /** The outer guard ends before the stream. */
  private OpenStream open() {
    return model.execute(() -> model.acquire().openStream());
  }

  private List<String> kindsAfter(Outcome... endings) {
    Stream.of(endings).forEach(ending -> open().end(ending));
    return fake.outcomes("model").stream().map(Outcome::kind).toList();
  }

  @Test
  void streamsThatBreakTogetherAreOneStrike() {
    Stream.generate(this::open).limit(3).toList().forEach(stream -> stream.end(CUT));
    assertEquals(List.of("", "", "", "", "stream_broken"), kindsAfter(CUT, CUT));
  }

  @Test
  void onlyTwoCancellationsInARowClearTheStrikes() {
    assertEquals(List.of("", "", "", "stream_broken", "", "", ""),
        kindsAfter(CUT, CUT, Outcome.ABANDONED, CUT, Outcome.TIMEOUT, Outcome.ABANDONED, CUT));
  }

  @Test
  void unreadStreamIsReportedAndClearsTheStrikes() throws InterruptedException {
    kindsAfter(CUT, CUT);
    OpenStream unread = open();
    assertEquals(2, kindsAfter().size());
    Conditions.await(() -> kindsAfter().size() == 3);
    unread.end(CUT);
    assertEquals(List.of("", "", "", ""), kindsAfter(CUT));
  }
}
