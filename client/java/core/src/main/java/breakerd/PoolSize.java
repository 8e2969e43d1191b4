package breakerd;

import java.lang.System.Logger.Level;
import java.util.Set;

/** How many requests the application can serve at once, and the protocol's word for the source of that number. */
record PoolSize(int workers, String source) {
  static final int WORKERS_MAX = 1_000_000;
  static final PoolSize UNKNOWN = new PoolSize(0, "assumed");
  static final PoolSize DEFAULT = new PoolSize(10_000, "default");

  private static final int FROM_ENVIRONMENT = parse(System.getenv().getOrDefault("BREAKERD_WORKERS", ""));

  /** In Spring Boot 3 and 4. */
  private static final Set<String> REACTIVE = Set.of(
      "org.springframework.boot.web.reactive.context.ReactiveWebApplicationContext",
      "org.springframework.boot.web.context.reactive.ReactiveWebApplicationContext");

  /** Zero selects the environment variable. */
  static PoolSize ofOption(int workers) {
    if (workers < 0 || workers > WORKERS_MAX) {
      throw new IllegalArgumentException("workers must be 1 to " + WORKERS_MAX + ", or 0 for the default, not " + workers);
    }
    return ifValid(workers == 0 ? FROM_ENVIRONMENT : workers, "option");
  }

  /** Asks the embedded server of a Spring Boot application context. */
  static PoolSize ofApplication(Object context) {
    if (Reflection.isAny(context, REACTIVE)) {
      return DEFAULT;
    }
    Object server = Reflection.get(context, "getWebServer");
    if (follow(server, "getTomcat", "getService", "findConnectors") instanceof Object[] connectors && connectors.length > 0) {
      // The connector's maxThreads is the size of its own executor, and does not apply to a shared one.
      Object executor = follow(connectors[0], "getProtocolHandler", "getExecutor");
      return ifValid(number(executor, "getMaxThreads", "getMaximumPoolSize"), "server");
    }
    Object jetty = follow(server, "getServer", "getThreadPool");
    return Reflection.get(jetty, "getVirtualThreadsExecutor") != null ? UNKNOWN
        : ifValid(number(jetty, "getMaxThreads") - number(jetty, "getLeasedThreads"), "server");
  }

  /** Returns zero if the variable is empty or invalid. */
  static int parse(String variable) {
    int workers = variable.strip().matches("\\d{1,9}") ? Integer.parseInt(variable.strip()) : 0;
    if (variable.isBlank() || workers >= 1 && workers <= WORKERS_MAX) {
      return workers;
    }
    System.getLogger("breakerd").log(Level.WARNING,
        "breakerd ignores BREAKERD_WORKERS=\"" + variable + "\": expected 1 to " + WORKERS_MAX);
    return 0;
  }

  private static PoolSize ifValid(int workers, String source) {
    return workers >= 1 && workers <= WORKERS_MAX ? new PoolSize(workers, source) : UNKNOWN;
  }

  private static Object follow(Object start, String... getters) {
    Object found = start;
    for (String getter : getters) {
      found = Reflection.get(found, getter);
    }
    return found;
  }

  private static int number(Object target, String... getters) {
    return Reflection.get(target, getters) instanceof Integer found ? found : 0;
  }
}
