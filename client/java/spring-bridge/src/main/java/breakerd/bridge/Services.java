package breakerd.bridge;

import breakerd.BreakerClient;
import breakerd.Service;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Pattern;
import org.springframework.util.DigestUtils;
import org.springframework.util.PatternMatchUtils;

/** Finds the service for the name of a circuit breaker, which may be any string. */
final class Services {
  private static final int BYTES_MAX = 200;

  /** These many characters and a hash fit into a name in any script. */
  private static final int KEPT_CHARACTERS = 40;

  private static final String FORBIDDEN = "/*\\p{IsWhite_Space}\\p{Cc}\\p{Cf}";
  private static final Pattern VALID = Pattern.compile("[^" + FORBIDDEN + "]+(/[^" + FORBIDDEN + "]+){0,3}");

  private final BreakerClient client;

  /** The patterns of breaker names for each service. */
  private final Map<String, String[]> patterns;

  private final String application;

  Services(BreakerClient client, Map<String, String[]> patterns, String application) {
    this.client = client;
    this.patterns = patterns;
    this.application = application;
  }

  /** A mapped service is shared by choice. Any other is claimed, so that the agent notices a collision. */
  Service of(String breaker) {
    Optional<String> mapped = patterns.entrySet().stream()
        .filter(entry -> PatternMatchUtils.simpleMatch(entry.getValue(), breaker))
        .map(Map.Entry::getKey).findFirst();
    // resilience4j's callers expect a decision at once.
    Service service = client.service(valid(mapped.orElse(breaker))).withWait(Duration.ZERO);
    if (mapped.isEmpty()) {
      service.claim(application);
    }
    return service;
  }

  private static String valid(String name) {
    byte[] bytes = name.getBytes(StandardCharsets.UTF_8);
    if (bytes.length > BYTES_MAX) {
      return flat(name.substring(0, name.offsetByCodePoints(0, KEPT_CHARACTERS))) + "-" + DigestUtils.md5DigestAsHex(bytes);
    }
    return VALID.matcher(name).matches() ? name : flat(name);
  }

  private static String flat(String name) {
    return name.replaceAll("^$|[" + FORBIDDEN + "]", "_");
  }
}
