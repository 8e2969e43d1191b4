package breakerd;

/** Decides when the agent gets a {@code pool} line. */
final class PoolReports {
  private final Tallies tallies;

  /** Those of this connection. */
  private long heartbeats;

  PoolReports(Tallies tallies) {
    this.tallies = tallies;
  }

  void noteCall(PoolShare share) {
    if (!share.hasCalls) {
      synchronized (this) {
        share.hasCalls = true;
        if (!share.isReported) {
          send(share);
        }
      }
    }
  }

  synchronized void noteRejection(PoolShare share) {
    share.rejected.incrementAndGet();
    if (!share.hasReportedRejection) {
      share.hasReportedRejection = true;
      send(share);
    }
  }

  /** Reports with every other heartbeat, and once more after a service has become idle. */
  synchronized void noteHeartbeat() {
    if (heartbeats++ % 2 != 0) {
      return;
    }
    for (Tally tally : tallies.all()) {
      for (PoolShare share : tally.shares) {
        boolean isInUse = share.isInUse();
        if (isInUse || share.isReported) {
          share.hasCalls = false;
          share.hasReportedRejection = false;
          send(share);
          share.isReported = isInUse;
        }
      }
    }
  }

  synchronized void noteDisconnect() {
    heartbeats = 0;
  }

  private void send(PoolShare share) {
    if (heartbeats > 0) {
      share.isReported = true;
      tallies.outbox.ask(share.takeReport());
    }
  }
}
