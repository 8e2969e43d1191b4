package breakerd.internal.call;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The streams of a name that has learned from five quick ones. */
class StreamWaitsTest {
  private final StreamStalls name = new StreamStalls(0);
  private long now;

  @BeforeEach
  void learn() {
    for (int count = 0; count < 5; count++) {
      read(open(), 10).end(now, Result.SUCCESS);
    }
  }

  private StreamWaits open() {
    return new StreamWaits(name, pass(1));
  }

  private long pass(long millis) {
    now += millis * 1_000_000;
    return now;
  }

  private StreamWaits waiting(StreamWaits stream) {
    stream.beginRead(now);
    return stream;
  }

  private StreamWaits read(StreamWaits stream, long millis) {
    waiting(stream).noteData(pass(millis));
    return stream;
  }

  @ParameterizedTest
  @CsvSource({"false, TIMEOUT, 100, true", "false, ABANDONED, 400, false", "false, ABANDONED, 600, true",
      "false, FAILURE, 9000, false", "false, SUCCESS, 9000, false", "true, TIMEOUT, 900, false", "true, TIMEOUT, 1100, true",
      "true, ABANDONED, 1100, true", "true, FAILURE, 9000, false"})
  void stallIsAGiveUpInALongRead(boolean hasData, Result ending, long millis, boolean isStall) {
    StreamWaits stream = waiting(hasData ? read(open(), 10) : open());
    assertEquals(isStall, stream.end(pass(millis), ending));
    assertEquals(isStall, name.isTroubled(now));
  }

  @Test
  void lateAndPausedReadersDoNotWait() {
    StreamWaits stream = open();
    assertFalse(stream.updateInFlight(pass(60_000), true));
    read(stream, 1);
    assertFalse(stream.updateInFlight(pass(60_000), true));
    assertFalse(stream.end(now, Result.ABANDONED));
    assertTrue(name.habits.isPrompt(now) && name.habits.endsByItself(now));
  }

  @Test
  void subscriptionThatReconnectsAtEachTimeoutNeverStalls() {
    StreamStalls feed = new StreamStalls(now);
    for (int count = 0; count < 30; count++) {
      StreamWaits stream = waiting(read(new StreamWaits(feed, now), 1));
      assertFalse(stream.updateInFlight(pass(30_000), true));
      assertFalse(stream.end(now, Result.TIMEOUT));
    }
    assertFalse(feed.habits.isPrompt(now));
  }

  @Test
  void overtakenThinkerLeavesTheCallsInFlightButItsGiveUpCounts() {
    StreamWaits thinker = waiting(open());
    assertFalse(thinker.updateInFlight(pass(400), true));
    assertTrue(thinker.updateInFlight(pass(200), true));
    StreamWaits later = waiting(open());
    assertTrue(later.updateInFlight(now, true));
    read(later, 10);
    assertFalse(thinker.updateInFlight(now, true));
    assertFalse(name.isStalling());
    assertTrue(thinker.end(pass(40_000), Result.TIMEOUT));
  }

  @Test
  void firstDataDoesNotOvertakeASilentStreamAndNothingDoesInTrouble() {
    StreamWaits silent = waiting(read(open(), 10));
    StreamWaits later = read(open(), 10);
    assertTrue(silent.updateInFlight(pass(1100), true));
    read(later, 1);
    assertFalse(silent.updateInFlight(now, true));
    name.noteTrouble(now);
    assertTrue(silent.updateInFlight(now, true));
  }

  @Test
  void nameThatIsNoLongerPromptStopsCountingItsStreams() {
    StreamWaits slow = waiting(open());
    StreamWaits later = waiting(open());
    assertTrue(later.updateInFlight(pass(6000), true));
    slow.noteData(now);
    assertFalse(later.updateInFlight(now, true));
    assertFalse(later.end(now, Result.TIMEOUT));
  }
}
