package breakerd.internal.http;

import java.net.Inet6Address;
import java.net.InetSocketAddress;
import java.util.Comparator;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;

/** Names the addresses of a host name as instances. */
final class InstanceNames {
  private static final Pattern ZEROS = Pattern.compile("(^|:)0(:0)+(:|$)");

  private InstanceNames() {}

  /** Returns the name that all libraries give to an address. */
  static String of(InetSocketAddress address) {
    String host = address.getAddress().getHostAddress();
    return (address.getAddress() instanceof Inet6Address ? "[" + compressed(host) + "]" : host) + ":" + address.getPort();
  }

  private static String compressed(String host) {
    Comparator<MatchResult> byLength = Comparator.comparingInt(zeros -> zeros.group().replace(":", "").length());
    return ZEROS.matcher(host).results().max(byLength)
        .map(zeros -> host.substring(0, zeros.start()) + "::" + host.substring(zeros.end())).orElse(host);
  }
}
