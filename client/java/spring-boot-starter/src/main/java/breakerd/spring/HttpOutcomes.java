package breakerd.spring;

import breakerd.Outcome;
import breakerd.internal.outcome.Classifier;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.http.HttpHeaders;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.ResourceAccessException;
import org.springframework.web.client.RestClientException;

/**
 * Classifies what an interceptor sees. Spring throws its own exceptions only afterwards, so each failure gets their class
 * names here, for a policy's {@code exceptions} and {@code ignore}.
 */
final class HttpOutcomes {
  private static final List<String> SERVER_ERROR = names(HttpServerErrorException.class);
  private static final List<String> CLIENT_ERROR = names(HttpClientErrorException.class);
  private static final List<String> NO_RESPONSE = names(ResourceAccessException.class);
  private static final List<String> BROKEN_BODY = names(RestClientException.class);

  private HttpOutcomes() {}

  static Outcome ofStatus(int status, HttpHeaders headers) {
    Outcome outcome = Outcome.ofStatus(status, headers::getFirst);
    return named(outcome, outcome.kind(), status < 500 ? CLIENT_ERROR : SERVER_ERROR);
  }

  static Outcome ofNoResponse(Throwable error) {
    // The client has refused to send the request, for example because of an invalid header.
    boolean isInvalid = error.getClass() == IllegalArgumentException.class;
    return isInvalid ? Outcome.IGNORED : named(Outcome.ofException(error), "connect", NO_RESPONSE);
  }

  static Outcome ofBrokenBody(Throwable error) {
    Outcome outcome = Outcome.ofException(error);
    if (outcome.isFailure() && isClosedByTimer(error)) {
      outcome = new Outcome(Outcome.Result.TIMEOUT, "", false, null, outcome.classes());
    }
    return named(outcome, "connection_closed", BROKEN_BODY);
  }

  /**
   * Spring enforces the read timeout of the JDK's client by closing the body. The client then gives no cause, or a cancellation,
   * which HTTP/1 wraps in the state of its parser. A broken body has a cause of its own.
   */
  private static boolean isClosedByTimer(Throwable error) {
    return "closed".equals(error.getMessage()) && (error.getCause() == null
        || Classifier.causes(error).anyMatch(cause -> String.valueOf(cause.getMessage()).endsWith("cancelled")));
  }

  private static Outcome named(Outcome outcome, String failureKind, List<String> thrown) {
    if (!outcome.isFailure()) {
      return outcome;
    }
    String kind = outcome.result() == Outcome.Result.FAILURE ? failureKind : outcome.kind();
    List<String> classes = Stream.concat(outcome.classes().stream(), thrown.stream()).distinct().toList();
    return new Outcome(outcome.result(), kind, outcome.ownFault(), outcome.retryAfter(), classes);
  }

  private static List<String> names(Class<?> exception) {
    return Stream.<Class<?>>iterate(exception, type -> type != Object.class, Class::getSuperclass)
        .map(Class::getSimpleName).toList();
  }
}
