package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.pool.HikariPool;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.sync.RedisCommands;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.Protocol.Command;

/** The errors of real drivers. Run it through tests/scripts/with-databases, which provides the servers. */
@Timeout(120)
@Tag("system")
class DriversTest {
  private static final String HOST = "127.0.0.1";
  private static final int POSTGRES = port("PGPORT");
  private static final int REDIS = port("REDIS_PORT");
  private static final String HANG = "select pg_sleep(60)";

  private final FakeBreakerClient fake = new FakeBreakerClient();

  private static int port(String variable) {
    return Integer.parseInt(Objects.requireNonNull(System.getenv(variable), "run this through tests/scripts/with-databases"));
  }

  private static String url(int port, String options) {
    return "jdbc:postgresql://" + HOST + ":" + port + "/postgres?user=postgres&" + options;
  }

  private static JdbcTemplate spring(String url) {
    return new JdbcTemplate(new DriverManagerDataSource(url));
  }

  /** Holds a port that refuses connections. */
  private static Socket refusing() throws IOException {
    Socket socket = new Socket();
    socket.bind(new InetSocketAddress(HOST, 0));
    return socket;
  }

  /** Checks the outcome of a call, and that exactly the failures run the fallback. */
  private void expect(String expected, Executable code) {
    fake.reset();
    Object seen;
    try {
      seen = fake.service("db").execute(() -> {
        code.execute();
        return "result";
      }, error -> "fallback for " + error);
    } catch (Throwable error) {
      seen = error;
    }
    Outcome outcome = fake.outcomes("db").get(0);
    assertEquals(expected, (outcome.result().name().toLowerCase(Locale.ROOT) + " " + outcome.kind()).strip(), seen.toString());
    assertEquals(outcome.isFailure(), seen.toString().startsWith("fallback"), seen.toString());
  }

  private void expectSql(String expected, String url, String sql) {
    expect(expected, () -> spring(url).execute(sql));
    expect(expected, () -> {
      try (Connection connection = DriverManager.getConnection(url)) {
        connection.createStatement().execute(sql);
      }
    });
  }

  @Test
  void answersOfPostgresDoNotCount() {
    String url = url(POSTGRES, "");
    expectSql("success", url, "select 503 as status");
    expectSql("ignored sql_23505", url, "create temp table t (id int primary key); insert into t values (1), (1)");
    expectSql("ignored sql_42601", url, "selec 1");
    expectSql("ignored sql_42703", url, "select timeout");
    expect("ignored no_rows", () -> spring(url).queryForObject("select 1 where false", Integer.class));
    expect("ignored misuse", () -> spring(url).queryForObject("values (1), (2)", Integer.class));
    expect("ignored sql_22023", () -> spring(url).queryForObject("select ?", Integer.class, 1, 2));
  }

  @Test
  void faultsOfPostgresCount() throws IOException {
    String url = url(POSTGRES, "");
    try (Socket closed = refusing()) {
      expectSql("failure connect", url(closed.getLocalPort(), ""), "select 1");
    }
    expectSql("failure sql_57p01", url, "select pg_terminate_backend(pg_backend_pid())");
    spring(url).execute("drop role if exists java_limited; create role java_limited login connection limit 0");
    expectSql("failure sql_53300", url(POSTGRES, "user=java_limited"), "select 1");
    expectSql("timeout", url, "set statement_timeout = 20; " + HANG);
    try (ServerSocket silent = new ServerSocket(0, 5, InetAddress.getByName(HOST))) {
      expectSql("timeout", url(silent.getLocalPort(), "sslmode=require&sslResponseTimeout=50"), "select 1");
      expectSql("timeout", url(silent.getLocalPort(), "loginTimeout=0.05"), "select 1");
    }
  }

  @Test
  void queryTimeoutCountsAndCancelDoesNot() throws SQLException {
    JdbcTemplate timed = spring(url(POSTGRES, ""));
    timed.setQueryTimeout(1);
    expect("timeout", () -> timed.execute(HANG));
    try (Connection connection = DriverManager.getConnection(url(POSTGRES, ""))) {
      Statement plain = connection.createStatement();
      plain.setQueryTimeout(1);
      assertEquals("fallback", fake.service("plain").execute(() -> plain.execute(HANG), error -> "fallback"));
      assertEquals(List.of(Outcome.ABANDONED), fake.outcomes("plain"));
      // Thrown again, so that a slow machine does not make the call last as long as a query timeout.
      SQLException cancelled = assertThrows(SQLException.class,
          () -> connection.createStatement().execute("select pg_cancel_backend(pg_backend_pid()); " + HANG));
      expect("abandoned", () -> {
        throw cancelled;
      });
    }
  }

  @Test
  void exhaustedPoolIsTimeout() throws SQLException {
    try (HikariDataSource pool = new HikariDataSource()) {
      pool.setJdbcUrl(url(POSTGRES, ""));
      pool.setMaximumPoolSize(1);
      Connection only = pool.getConnection();
      Thread.currentThread().interrupt();
      expect("abandoned", pool::getConnection);
      assertTrue(Thread.interrupted());
      expect("timeout pool_timeout", () -> ((HikariPool) pool.getHikariPoolMXBean()).getConnection(20));
      only.close();
    }
  }

  @Test
  void redisRepliesCountByTheirPrefix() throws IOException {
    try (Jedis jedis = new Jedis(HOST, REDIS, 30_000); RedisClient client = RedisClient.create(); Socket closed = refusing()) {
      var connection = client.connect(RedisURI.create(HOST, REDIS));
      RedisCommands<String, String> lettuce = connection.sync();
      jedis.set("java:text", "a");
      expect("success", () -> jedis.get("java:missing"));
      expect("success", () -> lettuce.get("java:missing"));
      expect("ignored redis_wrongtype", () -> jedis.lpop("java:text"));
      expect("ignored redis_wrongtype", () -> lettuce.lpop("java:text"));
      expect("ignored redis_err", () -> connection.async().incr("java:text").get());
      jedis.configSet("maxmemory", "1");
      try {
        expect("failure redis_oom", () -> jedis.set("java:text", "b"));
        expect("failure redis_oom", () -> lettuce.set("java:text", "b"));
      } finally {
        jedis.configSet("maxmemory", "0");
      }
      expect("failure connect", () -> new Jedis(HOST, closed.getLocalPort()).ping());
      expect("failure connect", () -> client.connect(RedisURI.create(HOST, closed.getLocalPort())));
      Thread.currentThread().interrupt();
      expect("abandoned", () -> lettuce.blpop(60, "java:missing"));
      assertTrue(Thread.interrupted());
      connection.setTimeout(Duration.ofMillis(20));
      expect("timeout", lettuce::ping);
      jedis.getConnection().setSoTimeout(20);
      expect("timeout", () -> jedis.sendCommand(Command.BLPOP, "java:missing", "60"));
    }
  }
}
