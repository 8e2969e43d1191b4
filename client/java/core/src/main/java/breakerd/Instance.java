package breakerd;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/** What this process knows about one instance of a service. The lock of its {@link Balancer} guards it. */
final class Instance {
  private static final int NAME_BYTES_MAX = 128;
  private static final Pattern SUFFIX = Pattern.compile("[?#]");
  private static final Pattern RESERVED = Pattern.compile("[/*\\p{IsWhite_Space}\\p{Cc}\\p{Cs}]");
  private static final int FAILURES_MAX = 5;
  private static final long TRIAL_NANOS = TimeUnit.SECONDS.toNanos(5);

  final String name;

  /** The name of its own breaker, or null if that would be invalid. */
  final String endpoint;

  int inFlight;
  long lastUsed;

  // The unsent successes.
  int successes;
  long longestNanos;

  private int failures;
  private long lastTrial;

  Instance(String service, String name) {
    this.name = name;
    String path = service + "/" + name;
    endpoint = ServiceNames.isValid(path) ? path : null;
  }

  /** Returns the reported name of a list's entry, which omits the credentials of a URL. */
  static String nameOf(String entry) {
    int scheme = entry.indexOf("://");
    String address = SUFFIX.split(scheme < 0 ? entry : entry.substring(scheme + 3), 2)[0];
    int start = address.lastIndexOf('@') + 1;
    int end = address.length();
    while (start < end && address.charAt(start) == '/') {
      start++;
    }
    while (start < end && address.charAt(end - 1) == '/') {
      end--;
    }
    CharBuffer name = CharBuffer.wrap(RESERVED.matcher(address.substring(start, end)).replaceAll("_"));
    StandardCharsets.UTF_8.newEncoder().encode(name, ByteBuffer.allocate(NAME_BYTES_MAX), true);
    return start == end ? "_" : name.flip().toString();
  }

  boolean hasJustFailed(long now) {
    return failures > 0 && now - lastTrial < TRIAL_NANOS;
  }

  /** Returns whether the process's own calls show it failing, and no trial call is due. */
  boolean isFailing(long now) {
    return failures == FAILURES_MAX && hasJustFailed(now);
  }

  void begin(long now) {
    inFlight++;
    lastTrial = now;
  }

  void record(boolean hasFailed, long now) {
    failures = hasFailed ? Math.min(failures + 1, FAILURES_MAX) : 0;
    lastTrial = now;
    lastUsed = now;
  }
}
