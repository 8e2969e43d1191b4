package breakerd.internal.pool;

import breakerd.internal.base.Reflection;
import java.util.Set;

/** Reads the sizes of JDBC connection pools. */
public final class DataSources {
  private static final int WRAPPERS_MAX = 8;
  private static final Set<String> HIKARI = Set.of("com.zaxxer.hikari.HikariConfig");

  /** Until its first connection, HikariCP may report -1 for this. */
  private static final int HIKARI_DEFAULT = 10;

  private DataSources() {}

  public static int sizeOf(Object dataSource) {
    Object pool = dataSource;
    for (int depth = 0; pool != null && depth <= WRAPPERS_MAX; depth++) {
      if (Reflection.get(pool, "getMaximumPoolSize", "getMaxActive", "getMaxTotal") instanceof Integer size) {
        return size < 0 && Reflection.isAny(pool, HIKARI) ? HIKARI_DEFAULT : size;
      }
      pool = Reflection.get(pool, "getTargetDataSource");
    }
    throw new IllegalArgumentException(
        "cannot read the size of a " + dataSource.getClass().getName() + "; state the number of its connections instead");
  }
}
