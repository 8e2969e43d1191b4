package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.Protocol.Line;
import breakerd.Protocol.Terms;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** The lines that calls produce for the agent. */
class ReportingTest {
  private final Outbox outbox = new Outbox();
  private final Tally tally = new Tally("pay", outbox);
  private final Service pay = new Service(new Granting(), "pay");

  private final class Granting implements Agent {
    @Override
    public Grant acquire(Service service, long sampled) {
      return tally.allow(Terms.unguarded(0), true);
    }

    @Override
    public void fellBack(String service, boolean answered) {}

    @Override
    public boolean flush() {
      return true;
    }

    @Override
    public void close() {}

    @Override
    public BreakerClient.Counters counters() {
      return new BreakerClient.Counters(0, outbox.outcomesLost());
    }
  }

  private long inFlight() {
    return new Line(tally.drain().split("\t")).number(4);
  }

  @Test
  void streamsAreInFlightWhileTheLastTenHaveRespondedPromptly() {
    for (int responded = 0; responded < 12; responded++) {
      Permit permit = pay.acquire();
      permit.expectStream();
      assertEquals(responded < 10 ? 0 : 1, inFlight());
      permit.established();
    }
    tally.streams().noteResponse(TimeUnit.SECONDS.toNanos(6));
    pay.acquire().expectStream();
    assertEquals(0, inFlight());
  }
}
