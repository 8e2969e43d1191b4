package breakerd;

/** Shows request scopes to the tests of other packages. */
public final class Scopes {
  private Scopes() {}

  /** Returns the identity of this thread's open scope, or null. */
  public static Object current() {
    return RequestScope.current(null);
  }
}
