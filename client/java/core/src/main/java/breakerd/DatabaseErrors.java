package breakerd;

import breakerd.Outcome.Result;
import java.io.IOException;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Tells the answers of a healthy SQL database or Redis from its faults. tests/data/outcomes.json has the cases. */
final class DatabaseErrors {
  static final Outcome CONNECT = Outcome.of(Result.FAILURE, "connect");
  static final Outcome MISUSE = ignored("misuse");

  private static final long SECOND = 1_000_000_000;
  private static final Set<String> SQL_ERRORS =
      Set.of("java.sql.SQLException", "io.r2dbc.spi.R2dbcException", "io.vertx.sqlclient.DatabaseException");
  private static final Set<String> REDIS_REPLIES =
      Set.of("io.lettuce.core.RedisCommandExecutionException", "redis.clients.jedis.exceptions.JedisDataException");

  /** These classes, unlike their subclasses, have a meaning only through their messages. */
  private static final Set<String> REDIS_ERRORS = Set.of("io.lettuce.core.RedisException", "org.redisson.client.RedisException");

  private static final Pattern SQLSTATE = Pattern.compile("[0-9A-Z]{5}");
  /** PostgreSQL uses 08P01 for wrong parameters or a NUL in a statement, and PgBouncer for a lost server. */
  private static final Pattern MALFORMED = Pattern.compile("bind message| in message|invalid message format");
  private static final Pattern SQL_FAULTS = Pattern.compile("(?!53400|57P05)(53|57|58|XX)...|HY001");
  private static final Pattern VENDOR_STATES = Pattern.compile("[6-9HS]....");
  private static final Pattern MYSQL_CLASSES = Pattern.compile("^java\\.sql\\.|mysql|mariadb");
  private static final Pattern REDIS_PREFIX = Pattern.compile("([A-Z]{2,32})( |$)");
  private static final Pattern REDIS_DISCONNECTED =
      Pattern.compile("ERR max number of clients|Connection (closed|disconnected)|Currently not connected");

  /** The messages of HikariCP, Commons Pool, Tomcat's pool, Agroal, and PostgreSQL's {@code loginTimeout}. */
  private static final Pattern CONNECT_TIMEOUTS = Pattern.compile("Connection is not available, request timed out"
      + "|Timeout waiting for idle object|Timeout: Pool empty|[Aa]cquisition timeout|^Connection attempt timed out");

  private static final Pattern HELPERS = Pattern.compile("java\\.|org\\.springframework\\.util\\.");

  /** The exceptions with which drivers and ORMs refuse a value, and the classes that throw them. */
  private static final Map<Class<?>, Pattern> REFUSALS = Map.of(
      IllegalArgumentException.class,
      Pattern.compile("(redis\\.clients|io\\.lettuce|org\\.hibernate|org\\.springframework\\.(data|jdbc))\\."),
      NullPointerException.class, Pattern.compile("redis\\.clients\\.jedis\\.Command(Arguments|Objects)"),
      ClassCastException.class, Pattern.compile("org\\.postgresql\\.jdbc\\.Pg(ResultSet|PreparedStatement)"));

  private static final Map<String, Outcome> CLASSES = new HashMap<>();

  /** Remembers {@link #isQueryTimeout}, so that fallbacks and outer guards agree with the guard that has timed the query. */
  private static final Map<Throwable, Boolean> CANCELLED_QUERIES = Collections.synchronizedMap(new WeakHashMap<>());

  static {
    define(CONNECT, "java.sql.SQLNonTransientConnection", "java.sql.SQLTransientConnection", "java.sql.SQLRecoverable",
        "org.springframework.jdbc.CannotGetJdbcConnection", "org.springframework.data.redis.RedisConnectionFailure",
        "io.lettuce.core.RedisConnection", "redis.clients.jedis.exceptions.JedisConnection");
    define(Outcome.TIMEOUT, "java.sql.SQLTimeout", "org.springframework.transaction.TransactionTimedOut");
    define(ignored("no_rows"), "org.springframework.dao.EmptyResultDataAccess", "org.springframework.orm.ObjectRetrievalFailure",
        "jakarta.persistence.NoResult", "jakarta.persistence.EntityNotFound", "org.hibernate.UnresolvableObject",
        "org.jooq.exception.NoDataFound");
    define(ignored("constraint"), "java.sql.SQLIntegrityConstraintViolation", "java.sql.SQLData",
        "org.springframework.dao.DataIntegrityViolation", "jakarta.persistence.EntityExists", "org.hibernate.PropertyValue",
        "jakarta.validation.ConstraintViolation", "org.springframework.validation.method.MethodValidation");
    define(ignored("conflict"), "java.sql.SQLTransactionRollback", "org.springframework.dao.ConcurrencyFailure",
        "org.springframework.transaction.UnexpectedRollback", "jakarta.persistence.OptimisticLock",
        "jakarta.persistence.PessimisticLock", "org.hibernate.StaleState", "org.jooq.exception.DataChanged");
    define(MISUSE, "java.sql.SQLSyntaxError", "java.sql.SQLFeatureNotSupported",
        "java.sql.SQLInvalidAuthorizationSpec", "org.springframework.dao.PermissionDeniedDataAccess",
        "org.springframework.dao.InvalidDataAccessApiUsage", "org.springframework.dao.InvalidDataAccessResourceUsage",
        "org.springframework.dao.DataRetrievalFailure", "org.springframework.transaction.TransactionUsage",
        "jakarta.persistence.NonUniqueResult", "jakarta.persistence.TransactionRequired", "org.hibernate.NonUniqueResult",
        "org.hibernate.Query", "org.hibernate.LazyInitialization", "org.jooq.exception.InvalidResult",
        "org.apache.ibatis.exceptions.TooManyResults", "org.springframework.data.mapping.PropertyReference",
        "org.springframework.data.core.PropertyReference", "org.hibernate.id.IdentifierGeneration",
        "org.hibernate.NonUniqueObject", "org.hibernate.PersistentObject", "org.hibernate.TransientObject",
        "org.hibernate.PropertyAccess", "org.hibernate.TypeMismatch",
        "org.springframework.data.redis.serializer.Serialization");
  }

  private DatabaseErrors() {}

  /** Classifies an error by what the server or the connection pool has said. */
  static Optional<Outcome> ofCode(Throwable error) {
    boolean isSql = Reflection.isAny(error, SQL_ERRORS);
    Optional<Outcome> coded = isSql ? ofNumber(error).or(() -> ofState(error)) : Optional.empty();
    // A server's message may quote any data. A pool copies the code of its last attempt into a connection error.
    boolean isFromServer = coded.isPresent() && !coded.get().equals(CONNECT) && !ofClass(error).equals(Optional.of(CONNECT));
    if ((isSql || error instanceof NoSuchElementException) && !isFromServer && CONNECT_TIMEOUTS.matcher(message(error)).find()) {
      return Optional.of(Outcome.TIMEOUT);
    } else if (isSql) {
      // HikariCP says this of a broken connection. The error of the rollback then replaces the original one.
      return coded.isEmpty() && message(error).equals("Connection is closed") ? Optional.of(CONNECT) : coded;
    }
    boolean isReply = Reflection.isAny(error, REDIS_REPLIES);
    return isReply || REDIS_ERRORS.contains(error.getClass().getName()) ? ofRedis(message(error), isReply) : Optional.empty();
  }

  /** Classifies an error by the nearest of its classes that JDBC, JPA, Spring or a well-known library defines. */
  static Optional<Outcome> ofClass(Throwable error) {
    // An empty Optional, as in repository.findById(id).orElseThrow().
    if (error instanceof NoSuchElementException && message(error).equals("No value present")) {
      return Optional.of(ignored("no_rows"));
    }
    return Reflection.types(error.getClass()).stream().map(CLASSES::get).filter(Objects::nonNull).findFirst();
  }

  /** Returns whether a driver or an ORM has refused a value, such as a null key. */
  static boolean isRefusedValue(Throwable error) {
    Pattern throwers = REFUSALS.get(error.getClass());
    return throwers != null && Arrays.stream(error.getStackTrace())
        .map(StackTraceElement::getClassName)
        .filter(name -> !HELPERS.matcher(name).lookingAt())
        .limit(1)
        .anyMatch(name -> throwers.matcher(name).lookingAt());
  }

  /**
   * Returns whether the driver has cancelled a PostgreSQL query at its timeout. {@code Statement.cancel} causes the same
   * error, so the duration decides: JDBC's timeouts are whole seconds.
   */
  static boolean isQueryTimeout(Throwable error, boolean isWrappedAsTimeout, long tookNanos) {
    if (!Reflection.isAny(error, SQL_ERRORS) || !ofState(error).equals(Optional.of(Outcome.ABANDONED))) {
      return false;
    }
    // The driver's timer may be a millisecond early.
    long took = tookNanos + SECOND / 100;
    return CANCELLED_QUERIES.computeIfAbsent(error,
        unknown -> tookNanos == 0 ? isWrappedAsTimeout : took >= SECOND && (isWrappedAsTimeout || took % SECOND < SECOND / 3));
  }

  private static Optional<Outcome> ofNumber(Throwable error) {
    int number = Reflection.get(error, "getErrorCode") instanceof Integer code ? code : 0;
    String type = error.getClass().getName();
    if (type.startsWith("org.sqlite.")) {
      return Optional.ofNullable(switch (number) {
        case 1, 8, 18, 20, 21, 25 -> MISUSE;
        case 19 -> ignored("constraint");
        case 9 -> Outcome.ABANDONED;
        default -> null;
      });
    } else if (number < 1000 || number > 9999 || !MYSQL_CLASSES.matcher(type).find() || message(error).contains("ORA-")) {
      // The drivers of both MySQL and Oracle throw JDBC's own classes, and their numbers overlap.
      return Optional.empty();
    }
    return Optional.ofNullable(switch (number) {
      case 1021, 1030, 1037, 1040, 1041, 1047, 1053, 1114, 1135, 1203, 1226, 1927 ->
          Outcome.of(Result.FAILURE, "mysql_" + number);
      case 2002, 2003, 2005, 2006, 2013, 2055 -> CONNECT;
      case 1969, 3024 -> Outcome.TIMEOUT;
      case 1317 -> Outcome.ABANDONED;
      default -> number / 1000 == 2 ? null : ignored("mysql_" + number);
    });
  }

  private static Optional<Outcome> ofState(Throwable error) {
    String state = String.valueOf(Reflection.get(error, "getSQLState", "getSqlState"));
    String kind = "sql_" + state.toLowerCase(Locale.ROOT);
    if (!SQLSTATE.matcher(state).matches() || state.equals("HY000") || state.equals("00000")) {
      return Optional.empty();
    } else if (state.equals("57014") || state.startsWith("HYT")) {
      return Optional.of(message(error).contains("due to user request") ? Outcome.ABANDONED : Outcome.TIMEOUT);
    } else if (state.startsWith("08")) {
      return Optional.of(state.equals("08P01") && MALFORMED.matcher(message(error)).find() ? ignored(kind) : CONNECT);
    } else if (SQL_FAULTS.matcher(state).matches()) {
      return Optional.of(Outcome.of(Result.FAILURE, kind));
    }
    // H2, Oracle and SQL Server have states of their own for lost connections and timeouts.
    boolean showsFault = error.getCause() instanceof IOException || ofClass(error).filter(Outcome::isFailure).isPresent();
    return showsFault && VENDOR_STATES.matcher(state).matches() ? Optional.empty() : Optional.of(ignored(kind));
  }

  private static Optional<Outcome> ofRedis(String message, boolean isReply) {
    Matcher prefix = REDIS_PREFIX.matcher(message);
    if (REDIS_DISCONNECTED.matcher(message).lookingAt()) {
      return Optional.of(CONNECT);
    } else if (!prefix.lookingAt()) {
      // A script may reply with any text.
      return isReply ? Optional.of(ignored("redis_err")) : Optional.empty();
    }
    String kind = "redis_" + prefix.group(1).toLowerCase(Locale.ROOT);
    return Optional.of(switch (prefix.group(1)) {
      case "BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM" -> Outcome.of(Result.FAILURE, kind);
      default -> ignored(kind);
    });
  }

  private static String message(Throwable error) {
    return String.valueOf(error.getMessage());
  }

  private static Outcome ignored(String kind) {
    return Outcome.of(Result.IGNORED, kind);
  }

  private static void define(Outcome outcome, String... classes) {
    for (String name : classes) {
      CLASSES.put(name + "Exception", outcome);
    }
  }
}
