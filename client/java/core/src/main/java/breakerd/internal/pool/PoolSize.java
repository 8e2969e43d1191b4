package breakerd.internal.pool;

import java.lang.System.Logger.Level;

/** How many requests the application can serve at once, and the protocol's word for the source of that number. */
public record PoolSize(int workers, String source) {
  public static final int WORKERS_MAX = 1_000_000;
  public static final PoolSize UNKNOWN = new PoolSize(0, "assumed");
  public static final PoolSize DEFAULT = new PoolSize(10_000, "default");

  private static final int FROM_ENVIRONMENT = parse(System.getenv().getOrDefault("BREAKERD_WORKERS", ""));

  /** Zero selects the environment variable. */
  public static PoolSize ofOption(int workers) {
    if (workers < 0 || workers > WORKERS_MAX) {
      throw new IllegalArgumentException("workers must be 1 to " + WORKERS_MAX + ", or 0 for the default, not " + workers);
    }
    return ifValid(workers == 0 ? FROM_ENVIRONMENT : workers, "option");
  }

  /** Returns zero if the variable is empty or invalid. */
  public static int parse(String variable) {
    int workers = variable.strip().matches("\\d{1,9}") ? Integer.parseInt(variable.strip()) : 0;
    if (variable.isBlank() || workers >= 1 && workers <= WORKERS_MAX) {
      return workers;
    }
    System.getLogger("breakerd").log(Level.WARNING,
        "breakerd ignores BREAKERD_WORKERS=\"" + variable + "\": expected 1 to " + WORKERS_MAX);
    return 0;
  }

  static PoolSize ifValid(int workers, String source) {
    return workers >= 1 && workers <= WORKERS_MAX ? new PoolSize(workers, source) : UNKNOWN;
  }

  public boolean isStated() {
    return source.equals("option");
  }

  public boolean isOfServer() {
    return source.equals("server");
  }

  public boolean isKnown() {
    return isStated() || isOfServer();
  }
}
