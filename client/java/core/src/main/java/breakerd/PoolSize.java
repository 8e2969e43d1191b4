package breakerd;

import java.lang.System.Logger.Level;

/** How many requests the application can serve at once, and the protocol's word for the source of that number. */
record PoolSize(int workers, String source) {
  static final int WORKERS_MAX = 1_000_000;
  static final PoolSize UNKNOWN = new PoolSize(0, "assumed");
  static final PoolSize DEFAULT = new PoolSize(10_000, "default");

  private static final int FROM_ENVIRONMENT = parse(System.getenv().getOrDefault("BREAKERD_WORKERS", ""));

  /** Zero selects the environment variable. */
  static PoolSize ofOption(int workers) {
    if (workers < 0 || workers > WORKERS_MAX) {
      throw new IllegalArgumentException("workers must be 1 to " + WORKERS_MAX + ", or 0 for the default, not " + workers);
    }
    return ifValid(workers == 0 ? FROM_ENVIRONMENT : workers, "option");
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

  static PoolSize ifValid(int workers, String source) {
    return workers >= 1 && workers <= WORKERS_MAX ? new PoolSize(workers, source) : UNKNOWN;
  }

  boolean isStated() {
    return source.equals("option");
  }

  boolean isOfServer() {
    return source.equals("server");
  }

  boolean isKnown() {
    return isStated() || isOfServer();
  }
}
