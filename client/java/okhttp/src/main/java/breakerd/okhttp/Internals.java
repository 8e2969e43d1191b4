package breakerd.okhttp;

import java.lang.reflect.Field;
import java.lang.reflect.InaccessibleObjectException;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Stream;
import okhttp3.Call;
import okhttp3.Connection;
import okhttp3.OkHttpClient;
import okhttp3.Route;

/**
 * The private state of OkHttp that {@code balance} needs. No public API retires a connection without a further request, or keeps
 * OkHttp from reordering addresses. OkHttp 4 and 5 have the same fields, and guard each with the monitor of its object.
 */
record Internals(Field noNewExchanges, Field client, Field routeDatabase, Field failedRoutes) {
  private static final String PACKAGE = "okhttp3.internal.connection.";

  /** Throws if this version of OkHttp differs, or if its module hides these fields. */
  static Internals find() throws ReflectiveOperationException {
    Class<?> database = type("RouteDatabase");
    try {
      return new Internals(field(type("RealConnection"), "noNewExchanges", boolean.class),
          field(type("RealCall"), "client", OkHttpClient.class), field(OkHttpClient.class, "routeDatabase", database),
          field(database, "failedRoutes", Set.class));
    } catch (InaccessibleObjectException hidden) {
      throw new ReflectiveOperationException(hidden.getMessage(), hidden);
    }
  }

  /** The connection gets no further request, and OkHttp closes it after its last one. */
  void retire(Connection connection) {
    try {
      synchronized (connection) {
        noNewExchanges.setBoolean(connection, true);
      }
    } catch (IllegalAccessException impossible) {
      throw new IllegalStateException("the field has been made accessible", impossible);
    }
  }

  /** OkHttp tries a route last once the first request of a connection has failed there, even long after its repair. */
  void forgetFailures(Call call, Predicate<Route> isForgotten) {
    try {
      Object database = routeDatabase.get(client.get(call));
      synchronized (database) {
        ((Set<?>) failedRoutes.get(database)).removeIf(route -> isForgotten.test((Route) route));
      }
    } catch (IllegalAccessException impossible) {
      throw new IllegalStateException("the fields have been made accessible", impossible);
    }
  }

  /** A later interceptor may pass on a chain of its own, with other implementations. */
  boolean knows(Call call, Connection connection) {
    return client.getDeclaringClass().isInstance(call)
        && (connection == null || noNewExchanges.getDeclaringClass().isInstance(connection));
  }

  private static Class<?> type(String name) throws ClassNotFoundException {
    return Class.forName(PACKAGE + name, false, OkHttpClient.class.getClassLoader());
  }

  /** Kotlin's convention puts an underscore before a field that has a read-only view. */
  private static Field field(Class<?> owner, String name, Class<?> type) throws NoSuchFieldException {
    Field field = Stream.of(owner.getDeclaredFields())
        .filter(each -> each.getType() == type && (each.getName().equals(name) || each.getName().equals("_" + name)))
        .findAny().orElseThrow(() -> new NoSuchFieldException(owner.getName() + "." + name));
    field.setAccessible(true);
    return field;
  }
}
