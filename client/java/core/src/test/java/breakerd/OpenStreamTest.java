package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.testing.Conditions;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("system")
@StoppedClock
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
  void breakAfterTwoIdleSecondsIsNoStrike() {
    for (int count = 0; count < 2; count++) {
      OpenStream idle = open();
      VirtualClock.advance(Duration.ofSeconds(2));
      idle.end(CUT);
    }
    assertEquals(List.of("", "", "", "", "stream_broken"), kindsAfter(CUT, CUT, CUT));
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
    VirtualClock.advance(Duration.ofSeconds(5));
    Conditions.await(() -> kindsAfter().size() == 3);
    unread.end(CUT);
    assertEquals(List.of("", "", "", ""), kindsAfter(CUT));
  }
}
