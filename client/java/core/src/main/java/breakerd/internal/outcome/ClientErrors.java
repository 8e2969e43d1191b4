package breakerd.internal.outcome;

import breakerd.Outcome;
import breakerd.internal.base.Reflection;
import java.io.IOException;
import java.util.Arrays;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.regex.Pattern;

/** Recognizes errors that arise in the client before it calls the service. Most have no type of their own. */
public final class ClientErrors {
  public static final Outcome POOL_TIMEOUT = ErrorRules.of("pool_timeout");

  private static final Set<String> CREDENTIAL_ERRORS = Set.of(
      "software.amazon.awssdk.core.exception.SdkClientException", "com.amazonaws.SdkClientException", "java.io.IOException");

  /** The messages of the SDKs of AWS and Google. */
  private static final Pattern NO_CREDENTIALS = Pattern.compile("Unable to load (AWS )?credentials from (?!service endpoint)"
      + "|Your default credentials were not found|The Application Default Credentials are not available");

  private static final Set<String> CONNECTION_ERRORS =
      Set.of("java.io.IOException", "java.sql.SQLException", "io.r2dbc.spi.R2dbcException");

  /** The messages of gRPC for Java, Go, Node and C. The server's may be that of any language. */
  private static final Pattern OVERSIZED_MESSAGE = Pattern.compile("(?i)RESOURCE_EXHAUSTED: (grpc: |SERVER: )?("
      + "(\\w+ )?gRPC message exceeds maximum size|message too large"
      + "|(trying to send|sent|received) message (after decompression )?larger than max)");

  /** The JDK's HTTP clients and Apache's refuse a method, or a body that exceeds its length, with these messages. */
  private static final Pattern INVALID_REQUEST = Pattern.compile("^Invalid HTTP method|^HTTP method TRACE doesn't"
      + "|^TRACE requests may not|^too many bytes written|Too many bytes in request body");

  private ClientErrors() {}

  static boolean isInvalidRequest(Throwable error) {
    // The message of another class may quote a server's response.
    return (error instanceof IOException || error instanceof IllegalStateException)
        && INVALID_REQUEST.matcher(String.valueOf(error.getMessage())).find();
  }

  static boolean isOversizedMessage(Throwable status) {
    return OVERSIZED_MESSAGE.matcher(String.valueOf(status.getMessage())).lookingAt();
  }

  static boolean lacksCredentials(Throwable error) {
    return ErrorRules.codeOf(error).equals("no_credentials")
        || Reflection.isAny(error, CREDENTIAL_ERRORS) && NO_CREDENTIALS.matcher(String.valueOf(error.getMessage())).lookingAt();
  }

  static boolean isPoolTimeout(Throwable error) {
    return ErrorRules.codeOf(error).equals("pool_timeout") || DatabaseErrors.ofCode(error).orElse(null) == POOL_TIMEOUT
        || error instanceof NoSuchElementException && "Pool exhausted".equals(error.getMessage())
        && isThrownIn(error, "org.apache.commons.pool2.");
  }

  /** Returns whether the cause of a pool's timeout is the reason why the pool could not open a connection. */
  static boolean isConnectionError(Throwable cause) {
    return Reflection.isAny(cause, CONNECTION_ERRORS) && !isPoolTimeout(cause);
  }

  static boolean isThrownIn(Throwable error, String prefix) {
    return Arrays.stream(error.getStackTrace()).limit(1).anyMatch(frame -> frame.getClassName().startsWith(prefix));
  }
}
