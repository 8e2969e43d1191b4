package breakerd.internal.pool;

import breakerd.internal.base.Reflection;
import java.util.Set;
import java.util.function.IntSupplier;

/** The workers of an application's web server. {@code busy} counts those that serve a request, or is negative if unknown. */
public record Server(PoolSize size, IntSupplier busy) {
  public static final Server UNKNOWN = new Server(PoolSize.UNKNOWN, () -> -1);

  /** In Spring Boot 3 and 4. */
  private static final Set<String> REACTIVE = Set.of(
      "org.springframework.boot.web.reactive.context.ReactiveWebApplicationContext",
      "org.springframework.boot.web.context.reactive.ReactiveWebApplicationContext");

  /** Asks the embedded server of a Spring Boot application context. */
  public static Server ofApplication(Object context) {
    if (Reflection.isAny(context, REACTIVE)) {
      return new Server(PoolSize.DEFAULT, UNKNOWN.busy);
    }
    Object server = Reflection.get(context, "getWebServer");
    if (follow(server, "getTomcat", "getService", "findConnectors") instanceof Object[] connectors && connectors.length > 0) {
      // The connector's maxThreads is the size of its own executor, and does not apply to a shared one.
      Object executor = follow(connectors[0], "getProtocolHandler", "getExecutor");
      return new Server(PoolSize.ifValid(number(executor, "getMaxThreads", "getMaximumPoolSize"), "server"),
          connectors.length > 1 ? UNKNOWN.busy : () -> number(executor, "getSubmittedCount", "getActiveCount"));
    }
    Object jetty = follow(server, "getServer", "getThreadPool");
    int workers = number(jetty, "getMaxThreads") - Math.max(number(jetty, "getLeasedThreads"), 0);
    return Reflection.get(jetty, "getVirtualThreadsExecutor") != null ? UNKNOWN
        : new Server(PoolSize.ifValid(workers, "server"), () -> number(jetty, "getUtilizedThreads"));
  }

  private static Object follow(Object start, String... getters) {
    Object found = start;
    for (String getter : getters) {
      found = Reflection.get(found, getter);
    }
    return found;
  }

  private static int number(Object target, String... getters) {
    return Reflection.get(target, getters) instanceof Integer found ? found : -1;
  }
}
