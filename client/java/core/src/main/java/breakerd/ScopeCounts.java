package breakerd;

import breakerd.internal.pool.Usage;
import java.util.HashMap;
import java.util.Map;

/**
 * The calls of each request scope to one pool, service or name. It turns counts of calls into counts of requests, as
 * client/src/reserve/scopes.rs does. The pool's lock guards it.
 */
final class ScopeCounts {
  private static final Calls NONE = new Calls();

  /** Has only the scopes with a call. */
  private final Map<RequestHistory, Calls> byScope = new HashMap<>();

  private final Calls all = new Calls();

  // The scopes that hold a worker, and those that wait for one.
  private int holding;
  private int waiting;

  private static final class Calls {
    int inFlight;
    int waiting;

    int holds() {
      return inFlight > 0 ? 1 : 0;
    }

    int waits() {
      return inFlight == 0 && waiting > 0 ? 1 : 0;
    }
  }

  /**
   * Returns the use by the requests other than {@code scope}, which may be null. {@code calls} counts every call of every scope,
   * even a waiting one that asks.
   */
  static Usage byRequest(Usage calls, RequestHistory scope, PoolShare share) {
    ScopeCounts pool = share.pool.scopes;
    if (scope == null && pool.byScope.isEmpty()) {
      return calls;
    }
    ScopeCounts service = share.service.scopes;
    ScopeCounts name = share.scopes;
    Calls toPool = pool.of(scope);
    Calls toService = service.of(scope);
    Calls toName = name.of(scope);
    int scoped = service.holding - toService.holds();
    int scopedWaiting = service.waiting - toService.waits();
    int scopedAtName = name.holding - toName.holds();
    // A server's threads are not connections, and parallel calls do not lift their reserve.
    boolean countsParallel = !share.pool.size.isOfServer();
    return new Usage(calls.workers(),
        calls.total() - pool.extraCalls() - toPool.holds(),
        calls.own() - service.all.inFlight + scoped,
        calls.endpoint() - name.all.inFlight + scopedAtName,
        calls.waiting() - pool.all.waiting + pool.waiting - toPool.waits(),
        calls.ownWaiting() - service.all.waiting + scopedWaiting,
        scoped, scopedWaiting,
        countsParallel ? name.all.inFlight - toName.inFlight - scopedAtName : 0,
        scope != null, toName.inFlight > 0, share.hasServicePool());
  }

  /** Adds calls of a scope, or removes them. */
  void count(RequestHistory scope, int inFlight, int waiters) {
    Calls calls = byScope.computeIfAbsent(scope, absent -> new Calls());
    holding -= calls.holds();
    waiting -= calls.waits();
    calls.inFlight += inFlight;
    calls.waiting += waiters;
    all.inFlight += inFlight;
    all.waiting += waiters;
    holding += calls.holds();
    waiting += calls.waits();
    if (calls.inFlight == 0 && calls.waiting == 0) {
      byScope.remove(scope);
    }
  }

  /** Returns the calls in flight beyond one for each scope. */
  int extraCalls() {
    return all.inFlight - holding;
  }

  boolean hasWaitingCall(RequestHistory scope) {
    return all.waiting > 0 && of(scope).waiting > 0;
  }

  private Calls of(RequestHistory scope) {
    return scope == null ? NONE : byScope.getOrDefault(scope, NONE);
  }
}
