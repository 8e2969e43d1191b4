package breakerd.internal.choose;

import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import java.util.concurrent.TimeUnit;

/** What the choices of one service share. Its lock guards all of it but the feed and the lookups. */
public final class Balancer {
  public final WeightFeed feed;
  public final InstanceTable instances;
  public final InstanceReports reports;
  public final LookupReports lookups;
  final Picker picker = new Picker();
  public final LastFailure ofProcess = new LastFailure();
  public final ThreadLocal<LastFailure> ofThread = ThreadLocal.withInitial(LastFailure::new);

  /** Null until the first repeatable call. */
  private Lateness lateness;

  /** The instance that the next choice leaves out, because that may be a retry. */
  public static final class LastFailure {
    private static final long VALID_NANOS = TimeUnit.SECONDS.toNanos(30);

    private Instance instance;
    private long failed;

    public void set(Instance failing, long now) {
      instance = failing;
      failed = now;
    }

    public Instance take(long now, Instance otherwise) {
      Instance taken = instance;
      instance = null;
      return taken != null && now - failed < VALID_NANOS ? taken : otherwise;
    }
  }

  public Balancer(String service, Outbox outbox) {
    feed = new WeightFeed(service, outbox);
    instances = new InstanceTable(service, System.nanoTime());
    reports = new InstanceReports(service, outbox, feed, this);
    lookups = new LookupReports(service, outbox);
  }

  public synchronized Lateness lateness() {
    lateness = lateness == null ? new Lateness() : lateness;
    return lateness;
  }

  public synchronized void receive(Line line) {
    feed.receive(line);
    reports.scheduleCheck();
  }
}
