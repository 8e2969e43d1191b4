package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.internal.base.Reflection;
import java.io.IOException;
import java.util.Locale;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Finds the code in the error of an SQL database, Redis or MongoDB. tests/data/outcomes.json has the cases. */
final class DatabaseErrors {
  static final Outcome CONNECT = ErrorRules.of("connect");

  private static final Set<String> SQL_ERRORS =
      Set.of("java.sql.SQLException", "io.r2dbc.spi.R2dbcException", "io.vertx.sqlclient.DatabaseException");
  private static final Set<String> REDIS_REPLIES =
      Set.of("io.lettuce.core.RedisCommandExecutionException", "redis.clients.jedis.exceptions.JedisDataException");

  /** These classes, unlike their subclasses, have a meaning only through their messages. */
  private static final Set<String> REDIS_ERRORS = Set.of("io.lettuce.core.RedisException", "org.redisson.client.RedisException");

  private static final Pattern SQLSTATE = Pattern.compile("[0-9A-Z]{5}");
  /** PostgreSQL uses 08P01 for wrong parameters or a NUL in a statement, and PgBouncer for a lost server. */
  private static final Pattern MALFORMED = Pattern.compile("bind message| in message|invalid message format");
  private static final Pattern VENDOR_STATES = Pattern.compile("[6-9HS]....");
  private static final Pattern MYSQL_CLASSES = Pattern.compile("^java\\.sql\\.|mysql|mariadb");
  private static final Pattern REDIS_PREFIX = Pattern.compile("([A-Z]{2,32})( |$)");
  private static final Pattern REDIS_DISCONNECTED =
      Pattern.compile("ERR max number of clients|Connection (closed|disconnected)|Currently not connected");

  /** The messages of HikariCP, Commons Pool, Tomcat's pool, Agroal, R2DBC's pool, and PostgreSQL's {@code loginTimeout}. */
  private static final Pattern CONNECT_TIMEOUTS = Pattern.compile("Connection is not available, request timed out"
      + "|Timeout waiting for idle object|Timeout: Pool empty|[Aa]cquisition time(d )?out|^Connection attempt timed out");

  private DatabaseErrors() {}

  /** Classifies an error by what the server or the connection pool has said. */
  static Optional<Outcome> ofCode(Throwable error) {
    boolean isSql = Reflection.isAny(error, SQL_ERRORS);
    Optional<Outcome> coded = isSql ? ofNumber(error).or(() -> ofState(error)) : Optional.empty();
    // A server's message may quote any data. A pool copies the code of its last attempt into a connection error.
    boolean isFromServer = coded.isPresent() && !coded.get().equals(CONNECT) && !ofClass(error).equals(Optional.of(CONNECT));
    if ((isSql || error instanceof NoSuchElementException) && !isFromServer && CONNECT_TIMEOUTS.matcher(message(error)).find()) {
      return Optional.of(message(error).startsWith("Connection attempt") ? Outcome.TIMEOUT : ClientErrors.POOL_TIMEOUT);
    } else if (isSql) {
      // HikariCP says this of a broken connection. The error of the rollback then replaces the original one.
      return coded.isEmpty() && message(error).equals("Connection is closed") ? Optional.of(CONNECT) : coded;
    }
    boolean isReply = Reflection.isAny(error, REDIS_REPLIES);
    boolean isRedis = isReply || REDIS_ERRORS.contains(error.getClass().getName());
    return isRedis ? ofRedis(message(error), isReply) : MongoErrors.of(error);
  }

  /** Classifies an error by the nearest of its classes that JDBC, JPA, Spring or a well-known library defines. */
  static Optional<Outcome> ofClass(Throwable error) {
    // An empty Optional, as in repository.findById(id).orElseThrow().
    if (error instanceof NoSuchElementException && message(error).equals("No value present")) {
      return Optional.of(ErrorRules.of("no_rows"));
    }
    return ErrorRules.ofType(error);
  }

  /** Returns whether PostgreSQL has cancelled a query at the driver's request. */
  static boolean isCancelledQuery(Throwable error) {
    return Reflection.isAny(error, SQL_ERRORS) && "57014".equals(Reflection.get(error, "getSQLState", "getSqlState"))
        && message(error).contains("due to user request");
  }

  private static Optional<Outcome> ofNumber(Throwable error) {
    int number = Reflection.get(error, "getErrorCode") instanceof Integer code ? code : 0;
    String type = error.getClass().getName();
    if (type.startsWith("org.sqlite.")) {
      return Optional.of(ErrorRules.of("sqlite_" + number));
    }
    // The drivers of both MySQL and Oracle throw JDBC's own classes, and their numbers overlap.
    boolean isMysql = number >= 1000 && number <= 9999 && MYSQL_CLASSES.matcher(type).find() && !message(error).contains("ORA-");
    // The numbers from 2000 to 2999 are no answers of the server.
    return Optional.of("mysql_" + number).filter(code -> isMysql && (number / 1000 != 2 || ErrorRules.has(code)))
        .map(ErrorRules::of);
  }

  private static Optional<Outcome> ofState(Throwable error) {
    String state = String.valueOf(Reflection.get(error, "getSQLState", "getSqlState"));
    String code = "sql_" + state.toLowerCase(Locale.ROOT);
    if (!SQLSTATE.matcher(state).matches() || state.equals("HY000") || state.equals("00000")) {
      return Optional.empty();
    } else if (isCancelledQuery(error)) {
      return Optional.of(Outcome.ABANDONED);
    } else if (state.equals("08P01") && MALFORMED.matcher(message(error)).find()) {
      return Optional.of(Outcome.of(Outcome.Result.IGNORED, code));
    }
    // H2, Oracle and SQL Server have states of their own for lost connections and timeouts.
    boolean showsFault = error.getCause() instanceof IOException || ofClass(error).filter(Outcome::isFailure).isPresent();
    boolean isVendors = showsFault && VENDOR_STATES.matcher(state).matches() && !ErrorRules.has(code);
    return isVendors ? Optional.empty() : Optional.of(ErrorRules.of(code));
  }

  private static Optional<Outcome> ofRedis(String message, boolean isReply) {
    Matcher prefix = REDIS_PREFIX.matcher(message);
    if (REDIS_DISCONNECTED.matcher(message).lookingAt()) {
      return Optional.of(CONNECT);
    } else if (!prefix.lookingAt()) {
      // A script may reply with any text.
      return isReply ? Optional.of(ErrorRules.of("redis_err")) : Optional.empty();
    }
    return Optional.of(ErrorRules.of("redis_" + prefix.group(1).toLowerCase(Locale.ROOT)));
  }

  private static String message(Throwable error) {
    return String.valueOf(error.getMessage());
  }
}
