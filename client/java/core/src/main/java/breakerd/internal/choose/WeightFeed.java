package breakerd.internal.choose;

import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Wire;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** The subscription to one service's weights, and their copy. */
public final class WeightFeed {
  private static final long RENEWAL_NANOS = TimeUnit.SECONDS.toNanos(5);

  /** The agent pushes changes for a minute. */
  private static final long VALID_NANOS = TimeUnit.SECONDS.toNanos(50);

  private static final int LINES_MAX = 100_000;

  /** Completes once the agent has answered the subscription, or has failed to. */
  public volatile CompletableFuture<Void> answered = CompletableFuture.completedFuture(null);

  private final String service;
  private final Outbox outbox;
  private volatile Copy copy;
  private Map<String, Weight> incoming = new HashMap<>();
  private Set<String> incomingOut = new HashSet<>();
  private Set<String> incomingTests = new HashSet<>();
  private long session;
  private long renewed;
  private int stated;
  private int longest;

  /**
   * The agent's latest complete set of weights, which is valid for one connection.
   *
   * @param out the instances that get only tests from a balancer that makes those
   * @param tests the instances that this process is asked to test
   */
  public record Copy(
      long session, Map<String, Weight> weights, Set<String> out, Set<String> tests, boolean guardsAll, long slowNanos,
      double spread) {}

  public WeightFeed(String service, Outbox outbox) {
    this.service = service;
    this.outbox = outbox;
  }

  /** Returns null unless the connected agent has sent weights. */
  public Copy copy() {
    Copy known = copy;
    return known != null && known.session() == outbox.choiceSession ? known : null;
  }

  public boolean asksForTest() {
    Copy known = copy;
    return known != null && !known.tests().isEmpty();
  }

  /** Notes the length of a list. If that begins a subscription, the caller must complete the result. Otherwise it is null. */
  public synchronized CompletableFuture<Void> offer(int instances, long now) {
    long current = outbox.choiceSession;
    if (current == 0) {
      return null;
    }
    boolean begins = current != session || now - renewed >= VALID_NANOS;
    if (begins) {
      session = current;
      copy = null;
      longest = 0;
      discardIncoming();
      answered = new CompletableFuture<>();
    }
    longest = Math.max(longest, instances);
    if (begins || instances > stated || now - renewed >= RENEWAL_NANOS) {
      outbox.sendChoice(Wire.line("choosing", service, longest));
      stated = longest;
      longest = 0;
      renewed = now;
    }
    return begins ? answered : null;
  }

  synchronized void receive(Line line) {
    if (line.text(0).equals("weights")) {
      copy = new Copy(session, incoming, incomingOut, incomingTests, line.number(2) == 1,
          TimeUnit.MICROSECONDS.toNanos(line.number(3)), line.share(4));
      discardIncoming();
    } else if (incoming.size() + incomingOut.size() + incomingTests.size() < LINES_MAX) {
      switch (line.text(0)) {
        case "out" -> incomingOut.add(line.text(2));
        case "test" -> incomingTests.add(line.text(2));
        default -> incoming.put(line.text(2), new Weight(line.share(3), line.number(4) == 1, line.number(5) == 1));
      }
    }
  }

  private void discardIncoming() {
    incoming = new HashMap<>();
    incomingOut = new HashSet<>();
    incomingTests = new HashSet<>();
  }
}
