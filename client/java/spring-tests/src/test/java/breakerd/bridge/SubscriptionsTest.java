package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import reactor.core.publisher.Mono;

class SubscriptionsTest {
  @Test
  void cancellationEndsTheWaitForAnAnswer() {
    Ticket ticket = new Ticket(new CompletableFuture<>());
    Subscriptions.afterAnswer(ticket, Mono.never()).subscribe().dispose();
    assertThat(ticket.answer()).isCancelled();
  }
}
