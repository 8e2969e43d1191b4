package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;

import breakerd.State;
import breakerd.testing.StoppedClock;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

@StoppedClock
class SparePermitsTest {
  @Test
  void lateRejectionLimitsNoCallAfterAReset() {
    SparePermits spares = new SparePermits();
    Ticket earlier = spares.exchange(new Ticket(new CompletableFuture<>()), State.CLOSED);
    spares.forgetRejection();
    earlier.answer().completeExceptionally(new IllegalStateException("rejected"));
    Ticket later = new Ticket(new CompletableFuture<>());
    assertThat(spares.exchange(later, State.CLOSED)).isSameAs(later);
  }
}
