package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import breakerd.internal.outcome.Classifier;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.mongodb.MongoBulkWriteException;
import com.mongodb.MongoCommandException;
import com.mongodb.MongoTimeoutException;
import com.mongodb.ServerAddress;
import com.mongodb.bulk.BulkWriteError;
import com.mongodb.bulk.BulkWriteResult;
import com.mongodb.bulk.WriteConcernError;
import io.grpc.Status;
import jakarta.ws.rs.WebApplicationException;
import java.io.File;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.ConnectException;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.sql.SQLException;
import java.sql.SQLIntegrityConstraintViolationException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLTimeoutException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.Set;
import org.bson.BsonDocument;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.sqlite.SQLiteErrorCode;
import org.sqlite.SQLiteException;
import redis.clients.jedis.exceptions.JedisDataException;

/** The table of outcomes that all libraries share, and the cases that only Java has. */
class OutcomeTableTest {
  /** The shape of an exception of the AWS SDK. */
  public static final class AwsException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final transient JsonNode row;

    /** The SDK's {@code AwsErrorDetails}. */
    public record Details(String errorCode) {}

    AwsException(JsonNode row) {
      this.row = row;
    }

    public Details awsErrorDetails() {
      return new Details(row.get("code").asText());
    }

    public int statusCode() {
      return row.get("status").asInt();
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"sql", "mysql", "sqlite", "redis", "mongodb", "aws", "grpc"})
  void errorsCountAsTheTableSays(String section) throws IOException {
    JsonNode rows = new ObjectMapper().readTree(new File("../../../tests/data/outcomes.json")).get(section);
    assertFalse(rows.isEmpty());
    for (JsonNode row : rows) {
      Exception error = switch (section) {
        case "sqlite" -> new SQLiteException("", SQLiteErrorCode.valueOf(row.get("name").asText()));
        case "redis" -> new JedisDataException(row.get("reply").asText());
        case "mongodb" -> new MongoCommandException(BsonDocument.parse(row.toString()), new ServerAddress());
        case "aws" -> new AwsException(row);
        case "grpc" -> Status.fromCodeValue(row.get("code").asInt()).asException();
        default -> new SQLException(row.path("message").asText(), row.get("sqlstate").asText(), row.path("number").asInt());
      };
      String expected = (row.get("outcome").asText() + " " + row.path("kind").asText()).strip();
      assertEquals(expected, describe(error), row.toString());
      assertEquals(expected, describe(new IllegalStateException(error)), row.toString());
    }
  }

  @Test
  void classesAndCausesDecideWithoutStandardCode() {
    Map.of(
        new SQLIntegrityConstraintViolationException(), "ignored constraint",
        new SQLException("unknown", "HY000"), "failure SQLException",
        new SQLNonTransientConnectionException("H2: connection is broken", "90067", 90067), "failure connect",
        new SQLException("ORA-03113: end-of-file on communication channel", "08006", 3113), "failure connect",
        new SQLTimeoutException("ORA-01013: user requested cancel", "72000", 1013), "timeout",
        new SQLException("I/O error", "08006", new SocketTimeoutException()), "timeout",
        new SQLException("I/O error", "08006", new SocketException("Closed by interrupt")), "abandoned",
        new InterruptedIOException("timeout").initCause(new IOException("Canceled")), "timeout",
        new IOException("Canceled"), "abandoned",
        new IllegalStateException("WRONGTYPE 23505"), "failure IllegalStateException"
    ).forEach((error, expected) -> assertEquals(expected, describe(error), error.toString()));
    assertEquals("abandoned", describe(new InterruptedIOException()));
    assertEquals("failure connect", describe(new SQLException("Connection is closed")));
  }

  @Test
  void bulkWriteCountsByItsFirstError() {
    WriteConcernError concern = new WriteConcernError(91, "", "", new BsonDocument());
    List<BulkWriteError> duplicate = List.of(new BulkWriteError(11000, "", new BsonDocument(), 0));
    BulkWriteResult none = BulkWriteResult.unacknowledged();
    ServerAddress server = new ServerAddress();
    assertEquals("ignored constraint", describe(new MongoBulkWriteException(none, duplicate, concern, server, Set.of())));
    assertEquals("failure mongo_91", describe(new MongoBulkWriteException(none, List.of(), concern, server, Set.of())));
  }

  @Test
  void clientsOwnErrorsHaveTheirKinds() {
    String hikari = "db - Connection is not available, request timed out after 250ms";
    Map.of(
        new SQLTransientConnectionException(hikari), "timeout pool_timeout",
        new SQLTransientConnectionException(hikari, "08001", new ConnectException()), "failure connect",
        new NoSuchElementException("Timeout waiting for idle object"), "timeout pool_timeout",
        new MongoTimeoutException("Timed out after 50 ms while waiting for a connection to server db"), "timeout pool_timeout",
        new MongoTimeoutException("Timed out while waiting for a server that matches"), "timeout",
        new IOException("Your default credentials were not found."), "ignored no_credentials"
    ).forEach((error, expected) -> assertEquals(expected, describe(new IllegalStateException(error)), error.toString()));
  }

  @Test
  void emptyOptionalIsNoRows() {
    assertEquals("ignored no_rows", describe(assertThrows(NoSuchElementException.class, Optional.empty()::orElseThrow)));
    assertEquals("failure NoSuchElementException", describe(new NoSuchElementException("Pool exhausted")));
  }

  @Test
  void releasedKindsAreAmongTheClasses() {
    Map.of(SQLiteErrorCode.SQLITE_CONSTRAINT_UNIQUE, "constraint", SQLiteErrorCode.SQLITE_ERROR, "misuse",
        SQLiteErrorCode.SQLITE_BUSY, "SQLiteException"
    ).forEach((code, kind) -> assertTrue(Outcome.ofException(new SQLiteException("", code)).classes().contains(kind), kind));
  }

  @Test
  void answersOfJaxRsAreIgnored() {
    assertEquals("ignored", describe(new WebApplicationException(404)));
    assertEquals("ignored", describe(new WebApplicationException(303)));
    assertEquals("failure WebApplicationException", describe(new WebApplicationException(503)));
  }

  @Test
  void nameOfAnUnknownClassStillShowsATimeout() {
    @SuppressWarnings("serial")
    class OwnTimeoutException extends RuntimeException {}

    assertEquals("timeout", describe(new OwnTimeoutException()));
  }

  @Test
  void cancelledQueryIsAbandonedAndRunsTheFallbackAfterASecond() {
    Map.of(200, false, 1005, true, 1600, true, 30_020, true).forEach((ms, fallsBack) -> {
      Exception error = new SQLException("canceling statement due to user request", "57014");
      assertEquals(Result.ABANDONED, Classifier.ofException(error, ms * 1_000_000L).result());
      assertEquals(fallsBack, Service.needsFallback(new IllegalStateException(error)));
    });
  }

  @Test
  void interruptExplainsBrokenTransferButNoRefusal() {
    Thread.currentThread().interrupt();
    List<String> seen = List.of(describe(new SocketException("Socket closed")), describe(new ConnectException()));
    assertTrue(Thread.interrupted());
    assertEquals(List.of("abandoned", "failure connect"), seen);
  }

  @Test
  void unreadableExceptionIsFailure() {
    @SuppressWarnings("serial")
    class Broken extends SQLException {
      @Override
      public String getMessage() {
        throw new IllegalStateException();
      }
    }
    assertEquals("failure Broken", describe(new Broken()));
  }

  private static String describe(Throwable error) {
    Outcome outcome = Outcome.ofException(error);
    return (outcome.result().name().toLowerCase(Locale.ROOT) + " " + outcome.kind()).strip();
  }
}
