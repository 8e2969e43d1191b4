package breakerd;

import breakerd.Protocol.Terms;

/** The ledger of a call that no breaker decides or counts. */
record UnreportedCall(String name, StreamHistory streams) implements Grant.Ledger {
  static Grant grant(Grant.Ledger service) {
    return new Grant(new UnreportedCall(service.name(), service.streams()), Terms.unguarded(0), System.nanoTime(), 0);
  }

  @Override
  public void report(Terms terms, Outcome outcome, long tookNanos) {}

  /** An inner guard needs a decision of its own. */
  @Override
  public boolean isCurrent(Terms terms) {
    return false;
  }
}
