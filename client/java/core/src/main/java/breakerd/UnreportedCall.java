package breakerd;

import breakerd.Protocol.Terms;

/** The ledger of a call that no breaker decides or counts. */
record UnreportedCall(String name, StreamHistory streams, Runnable onEnd) implements Grant.Ledger {
  static Grant grant(Grant.Ledger service, Runnable onEnd) {
    return new Grant(new UnreportedCall(service.name(), service.streams(), onEnd), Terms.unguarded(0), System.nanoTime(), 0);
  }

  @Override
  public void report(Terms terms, Outcome outcome, long tookNanos) {
    onEnd.run();
  }

  /** An inner guard needs a decision of its own. */
  @Override
  public boolean isCurrent(Terms terms) {
    return false;
  }
}
