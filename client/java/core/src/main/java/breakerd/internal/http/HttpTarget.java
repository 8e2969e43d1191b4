package breakerd.internal.http;

import breakerd.internal.base.Warning;
import java.util.Locale;
import java.util.Objects;
import java.util.function.Supplier;

/** Where an adapter's request goes. Applications do not need this type. */
public record HttpTarget(String service, String host, int port, boolean isSecure) {
  private static final Warning UNNAMED = new Warning();

  /** Treats the host as the service, with its port unless that is the scheme's default. A negative port is that default. */
  public static HttpTarget of(String scheme, String host, int port) {
    boolean isSecure = "https".equalsIgnoreCase(scheme);
    String lower = host.toLowerCase(Locale.ROOT);
    int actual = port < 0 ? defaultPort(isSecure) : port;
    return new HttpTarget(authority(lower, actual, isSecure), lower, actual, isSecure);
  }

  /** Returns this target with the application's name for its service. If that throws or is null, the host stays the service. */
  public HttpTarget named(Supplier<String> name) {
    try {
      return new HttpTarget(Objects.requireNonNull(name.get(), "the function has returned null"), host, port, isSecure);
    } catch (RuntimeException error) {
      UNNAMED.log("breakerd cannot name a request's service, so it uses the host: " + error);
      return this;
    }
  }

  String authority() {
    return authority(host, port, isSecure);
  }

  private static String authority(String host, int port, boolean isSecure) {
    String bracketed = host.contains(":") && !host.startsWith("[") ? "[" + host + "]" : host;
    return port == defaultPort(isSecure) ? bracketed : bracketed + ":" + port;
  }

  private static int defaultPort(boolean isSecure) {
    return isSecure ? 443 : 80;
  }
}
