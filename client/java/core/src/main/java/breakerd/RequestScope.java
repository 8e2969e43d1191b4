package breakerd;

/**
 * Marks one request, so that it may finish once it has begun. After its call to a service has succeeded, half-open, a ramp and
 * an overload allow its next 50 calls to that service, for 30 seconds. It covers all clients, and is safe for concurrent use.
 * Its parallel calls hold one worker between them.
 *
 * <p>{@link EnclosingGuards} carries it to other threads. Once it is closed, work that still carries it makes ordinary calls.
 */
public final class RequestScope implements AutoCloseable {
  private static final ThreadLocal<RequestHistory> ENTERED = new ThreadLocal<>();

  private final RequestHistory request;
  private final boolean isJoined;

  /** A thread's stay in a scope. */
  public interface Entry extends AutoCloseable {
    /** Returns this thread to its previous scope. Call it on the thread that has entered. */
    @Override
    void close();
  }

  private RequestScope(RequestHistory request, boolean isJoined) {
    this.request = request;
    this.isJoined = isJoined;
  }

  /** Begins a request on this thread. Inside an open scope, it joins that one, and closing the result has no effect. */
  public static RequestScope open() {
    RequestHistory outer = current(EnclosingGuards.innermost());
    if (outer != null) {
      return new RequestScope(outer, true);
    }
    RequestScope scope = detached();
    ENTERED.set(scope.request);
    return scope;
  }

  /** Begins a request for a server's middleware. It never joins another, and applies only where it is {@link #enter}ed. */
  public static RequestScope detached() {
    return new RequestScope(new RequestHistory(), false);
  }

  /** Makes this thread's calls part of the request, until the result is closed. Any number of threads and callbacks may do so. */
  public Entry enter() {
    return switchTo(request);
  }

  /** Ends the request. Any thread may call it, more than once. */
  @Override
  public void close() {
    if (!isJoined) {
      request.end();
      if (ENTERED.get() == request) {
        ENTERED.set(null);
      }
    }
  }

  /** Returns this thread's request, or else that of the guard around it, which may have begun elsewhere. Null if it has ended. */
  static RequestHistory current(Permit enclosing) {
    RequestHistory entered = ENTERED.get();
    RequestHistory request = entered == null && enclosing != null ? enclosing.request : entered;
    return request == null || request.hasEnded() ? null : request;
  }

  /** Enters a request. Null is none. */
  static Entry switchTo(RequestHistory request) {
    RequestHistory before = ENTERED.get();
    ENTERED.set(request);
    return () -> ENTERED.set(before);
  }
}
