package breakerd;

import java.util.concurrent.TimeUnit;

/** What the choices of one service share. Its lock guards all of it but the feed. */
final class Balancer {
  final WeightFeed feed;
  final InstanceTable instances;
  final InstanceReports reports;
  final Picker picker = new Picker();
  final LastFailure ofProcess = new LastFailure();
  final ThreadLocal<LastFailure> ofThread = ThreadLocal.withInitial(LastFailure::new);

  /** Null until the first repeatable call. */
  private Lateness lateness;

  /** The instance that the next choice leaves out, because that may be a retry. */
  static final class LastFailure {
    private static final long VALID_NANOS = TimeUnit.SECONDS.toNanos(30);

    private Instance instance;
    private long failed;

    void set(Instance failing, long now) {
      instance = failing;
      failed = now;
    }

    Instance take(long now, Instance otherwise) {
      Instance taken = instance;
      instance = null;
      return taken != null && now - failed < VALID_NANOS ? taken : otherwise;
    }
  }

  Balancer(String service, Outbox outbox) {
    feed = new WeightFeed(service, outbox);
    instances = new InstanceTable(service, System.nanoTime());
    reports = new InstanceReports(service, outbox, feed, this);
  }

  synchronized Lateness lateness() {
    lateness = lateness == null ? new Lateness() : lateness;
    return lateness;
  }

  synchronized void receive(Line line) {
    feed.receive(line);
    reports.scheduleCheck();
  }
}
