package breakerd.internal.pool;

/**
 * The use of a pool by all requests but the one whose call asks, or has just ended: a port of client/src/reserve/usage.rs,
 * which explains the counts.
 */
public record Usage(int workers, int total, int own, int endpoint, int waiting, int ownWaiting,
    int scoped, int scopedWaiting, int parallel, boolean isScoped, boolean hasCall, boolean hasPool) {
  private static final int SHARE = 3;
  private static final int EXTENDED_SHARE = 7;

  /** Counts each call as a request. */
  public Usage(int workers, int total, int own, int endpoint, int waiting, int ownWaiting) {
    this(workers, total, own, endpoint, waiting, ownWaiting, 0, 0, 0, false, false, false);
  }

  boolean hasRoom() {
    return workers <= 1 || own <= SHARE * spare();
  }

  boolean hasExtendedRoom() {
    return spare() >= 2 && own <= EXTENDED_SHARE * spare();
  }

  /** Returns whether the service has more requests than there are workers, with the one that asks. */
  boolean isCrowded() {
    return own + ownWaiting >= workers;
  }

  /** Returns whether the call is in a scope, and the name's parallel calls make the calls outnumber the workers. */
  boolean isWide() {
    return isScoped && parallel > 0 && own + ownWaiting + parallel >= workers;
  }

  int unscopedWaiting() {
    return ownWaiting - scopedWaiting;
  }

  Usage alone() {
    return holding(own, own);
  }

  Usage withMore(int held) {
    return holding(total + held, own + held);
  }

  public Usage holding(int all, int ofService) {
    return new Usage(workers, all, ofService, endpoint, waiting, ownWaiting,
        scoped, scopedWaiting, parallel, isScoped, hasCall, hasPool);
  }

  public Usage withMoreWaiting(int all, int ofService) {
    return new Usage(workers, total, own, endpoint, waiting + all, ownWaiting + ofService,
        scoped, scopedWaiting, parallel, isScoped, hasCall, hasPool);
  }

  /** For a server that counts its own requests. Those include the waiting ones, and its workers are not connections. */
  public Usage atMost(int requests) {
    return new Usage(workers, Math.min(total, requests), Math.min(own, requests), Math.min(endpoint, requests), 0, 0,
        Math.min(scoped, requests), 0, 0, isScoped, hasCall, hasPool);
  }

  /** In a crowd, a scope counts only scopes. Background work must neither hold it back nor lift its reserve. */
  Usage withoutBackground() {
    if (!(isScoped && isCrowded())) {
      return this;
    }
    return new Usage(workers, total - (own - scoped), scoped, Math.min(endpoint, scoped),
        Math.max(waiting - unscopedWaiting(), 0), scopedWaiting, scoped, scopedWaiting, parallel, isScoped, hasCall, hasPool);
  }

  /** Returns whether the name has parallel calls that may hold connections which were stated as workers. */
  boolean mayHoldConnections() {
    return parallel > 0 && !hasPool;
  }

  /** Counts the name's parallel calls as if each held a connection, and expects as many of the request that asks. */
  Usage withParallelCalls() {
    return own + parallel < workers ? withMore(parallel + parallel / Math.max(endpoint, 1)) : this;
  }

  /** Returns the workers that would remain after one more request. */
  private int spare() {
    return Math.max(workers - total - 1, 0);
  }
}
