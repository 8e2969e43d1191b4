package breakerd;

import breakerd.Protocol.Terms;
import breakerd.internal.call.ClientQueue;
import breakerd.internal.call.StreamHistory;

/** The ledger of a call that no breaker decides or counts. */
record UnreportedCall(String name, StreamHistory streams) implements Grant.Ledger {
  private static final ClientQueue NO_QUEUE = new ClientQueue();

  static Grant grant(Grant.Ledger service) {
    return new Grant(new UnreportedCall(service.name(), service.streams()), Terms.unguarded(0), System.nanoTime(), 0);
  }

  @Override
  public void report(Terms terms, Outcome outcome, long tookNanos) {}

  /** The service does not count this call as in flight, so it must not count it as queued either. */
  @Override
  public ClientQueue clientQueue() {
    return NO_QUEUE;
  }

  /** An inner guard needs a decision of its own. */
  @Override
  public boolean isCurrent(Terms terms) {
    return false;
  }
}
