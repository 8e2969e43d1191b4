package breakerd.internal.link;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

class LagMeterTest {
  private static final long MS = 1_000_000;

  @Test
  void aLateTurnIsReportedAndShortensTheWaitsForASecond() {
    List<Long> delays = new ArrayList<>();
    LagMeter lag = new LagMeter(0, delays::add);
    lag.noteTurn(105 * MS, 100 * MS);
    assertEquals(100 * MS, lag.limit(100 * MS));
    lag.noteTurn(295 * MS, 100 * MS);
    assertEquals(10 * MS, lag.limit(100 * MS));
    for (long now = 305; now < 1_300; now += 10) {
      lag.noteTurn(now * MS, 10 * MS);
    }
    assertEquals(100 * MS, lag.limit(100 * MS));
    assertEquals(List.of(90 * MS), delays);
  }
}
