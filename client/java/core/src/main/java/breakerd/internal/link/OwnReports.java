package breakerd.internal.link;

import breakerd.internal.base.Outbox;
import breakerd.internal.base.Wire;
import java.util.HashMap;
import java.util.Map;

/** Decides when the agent gets an {@code own} line. Several of the application's breakers may share a service. */
public final class OwnReports {
  private final Outbox outbox;
  private final Map<String, Counts> services = new HashMap<>();

  /** Those of this connection. */
  private long heartbeats;

  private static final class Counts {
    int rejecting;
    long rejected;
  }

  public OwnReports(Outbox outbox) {
    this.outbox = outbox;
  }

  public synchronized void note(String service, int opened, int rejected) {
    Counts counts = services.computeIfAbsent(service, absent -> new Counts());
    counts.rejecting += opened;
    counts.rejected += rejected;
    if (opened != 0 || heartbeats == 0) {
      send(service, counts);
      if (counts.rejecting == 0) {
        services.remove(service);
      }
    }
  }

  public synchronized void noteHeartbeat() {
    if (heartbeats++ % 2 == 0) {
      flush();
    }
  }

  public synchronized void noteDisconnect() {
    heartbeats = 0;
  }

  public synchronized void flush() {
    services.forEach(this::send);
    services.values().removeIf(counts -> counts.rejecting == 0);
  }

  private void send(String service, Counts counts) {
    if (heartbeats > 0) {
      outbox.ask(Wire.line("own", service, Math.min(counts.rejecting, 1), counts.rejected));
    }
    counts.rejected = 0;
  }
}
