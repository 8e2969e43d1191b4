package breakerd;

/**
 * Marks the calls that belong to one incoming request, so that a request that has begun can finish. A scope applies to all
 * clients, and is safe for concurrent use. The request's parallel calls count as one worker.
 *
 * <p>Once a call of the request to a service has succeeded, its next 50 calls to that service within 30 seconds are allowed,
 * even if the breaker is half-open or ramping, or the service is overloaded. Other limits, such as {@code max_concurrent} and
 * {@code rate_limit}, still apply.
 *
 * <p>Use {@link EnclosingGuards} to pass the scope to other threads. Once the scope is closed, work that still holds it makes
 * ordinary calls.
 */
public final class RequestScope implements AutoCloseable {
  private static final ThreadLocal<RequestHistory> ENTERED = new ThreadLocal<>();

  private final RequestHistory request;
  private final boolean isJoined;

  /** A handle that keeps a thread in a scope until the handle is closed. */
  public interface Entry extends AutoCloseable {
    /** Returns this thread to its previous scope. Call this method on the thread that entered the scope. */
    @Override
    void close();
  }

  private RequestScope(RequestHistory request, boolean isJoined) {
    this.request = request;
    this.isJoined = isJoined;
  }

  /**
   * Begins a request on this thread. If a scope is already open, the new scope joins it, and closing the new scope has no
   * effect.
   */
  public static RequestScope open() {
    RequestHistory outer = current(EnclosingGuards.innermost());
    if (outer != null) {
      return new RequestScope(outer, true);
    }
    RequestScope scope = detached();
    ENTERED.set(scope.request);
    return scope;
  }

  /**
   * Begins a request without binding it to this thread, for use in a server's middleware. The scope never joins another one,
   * and applies only on threads that {@link #enter} it.
   */
  public static RequestScope detached() {
    return new RequestScope(new RequestHistory(), false);
  }

  /** Makes this thread's calls part of the request, until the result is closed. Any number of threads and callbacks may do so. */
  public Entry enter() {
    return switchTo(request);
  }

  /** Ends the request. This method may be called from any thread, and more than once. */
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

  /** Makes this thread's calls part of a request, or of no request if the argument is null. */
  static Entry switchTo(RequestHistory request) {
    RequestHistory before = ENTERED.get();
    ENTERED.set(request);
    return () -> ENTERED.set(before);
  }
}
