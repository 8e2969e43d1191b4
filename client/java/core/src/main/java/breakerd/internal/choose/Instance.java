package breakerd.internal.choose;

import breakerd.internal.base.Addresses;
import breakerd.internal.base.ServiceNames;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/** What this process knows about one instance of a service. The lock of its {@link Balancer} guards it. */
public final class Instance {
  private static final int NAME_BYTES_MAX = 128;
  private static final Pattern RESERVED = Pattern.compile("[/*\\p{IsWhite_Space}\\p{Cc}\\p{Cs}]");
  private static final int FAILURES_MAX = 5;
  private static final long TRIAL_NANOS = TimeUnit.SECONDS.toNanos(5);

  public final String name;

  /** The name of its own breaker, or null if that would be invalid. */
  public final String endpoint;

  boolean hasAbridgedEntry;
  public int inFlight;
  long lastUsed;

  // The unsent successes.
  int successes;
  long longestNanos;

  // When its latest test was reserved, and when that began. Both may be null.
  Long testReserved;
  Long testBegan;

  private int failures;
  private long lastTrial;

  Instance(String service, String name) {
    this.name = name;
    String path = service + "/" + name;
    endpoint = ServiceNames.isValid(path) ? path : null;
  }

  /** Returns one segment with what may be shown of a list's entry. It is empty if that is nothing. */
  static String nameOf(String entry) {
    String name = segment(Addresses.of(entry));
    String start = cut(name, NAME_BYTES_MAX);
    if (start.equals(name) || !name.contains("~") && !mayHavePassword(entry)) {
      return start;
    }
    // The hash keeps long addresses apart, and is the same on all hosts.
    String suffix = "~" + HexFormat.of().toHexDigits(fnv1a(name));
    return cut(name, NAME_BYTES_MAX - suffix.length()) + suffix;
  }

  /** Returns whether the name may omit what distinguishes two hosts. A cut can remove a character of four bytes. */
  static boolean isAbridged(String entry, String name) {
    return name.isEmpty() || mayHavePassword(entry) || name.getBytes(StandardCharsets.UTF_8).length > NAME_BYTES_MAX - 4;
  }

  private static boolean mayHavePassword(String entry) {
    return entry.indexOf('@') >= 0 || entry.indexOf('=') >= 0 || Addresses.ofRecord(entry) != null;
  }

  private static String segment(String address) {
    return RESERVED.matcher(Addresses.trim(address, "/")).replaceAll("_");
  }

  private static String cut(String name, int bytes) {
    CharBuffer kept = CharBuffer.wrap(name);
    StandardCharsets.UTF_8.newEncoder().encode(kept, ByteBuffer.allocate(bytes), true);
    return kept.flip().toString();
  }

  private static long fnv1a(String name) {
    long state = 0xcbf29ce484222325L;
    for (byte next : name.getBytes(StandardCharsets.UTF_8)) {
      state = (state ^ Byte.toUnsignedInt(next)) * 0x100000001b3L;
    }
    return state;
  }

  public boolean hasJustFailed(long now) {
    return failures > 0 && now - lastTrial < TRIAL_NANOS;
  }

  /** Returns whether the process's own calls show it failing, and no trial call is due. */
  boolean isFailing(long now) {
    return failures == FAILURES_MAX && hasJustFailed(now);
  }

  public void begin(long now) {
    inFlight++;
    lastTrial = now;
  }

  public void record(boolean hasFailed, long now) {
    failures = hasFailed ? Math.min(failures + 1, FAILURES_MAX) : 0;
    lastTrial = now;
    lastUsed = now;
  }
}
