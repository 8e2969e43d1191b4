package breakerd.internal.base;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Finds the host, port and path in a URL or connection string. {@code tests/data/instance_names.json} has examples.
 *
 * <p>Names reach other hosts, so an address is built from the parts that the rule recognizes, and never by removing what
 * looks secret. A string with a second reading has no address. All five libraries have the same functions.
 */
public final class Addresses {
  private static final String SPACES = " \t\n\013\f\r";
  private static final Map<String, String> CLOSERS = Map.of("'", "'", "\"", "\"", "{", "}");
  private static final Pattern SCHEME = Pattern.compile("[A-Za-z0-9+.:_-]*://");
  private static final Pattern COLON_WITHOUT_PORT = Pattern.compile(":(?![0-9]+(?:[,/]|\\z))");
  private static final Pattern PORT_START = Pattern.compile(":[0-9]");
  private static final Pattern HOST_END = Pattern.compile("(:[0-9]+|[)\\]])\\z");
  private static final Pattern NON_LETTERS = Pattern.compile("[^A-Za-z]+");
  private static final Pattern JSON_START = Pattern.compile("[ \\t\\r\\n]*[\\[{][ \\t\\r\\n\\[{]*\"");
  // As in proxy lists and .pgpass, whose host can be a socket's directory, and whose port can be an asterisk.
  private static final String RECORD_HOST =
      "\\[[0-9A-Za-z:.%]*\\]|/[^:?#@=]*|[^:/?#@=\\[]+|[0-9A-Fa-f:\\\\]{0,59}?[0-9A-Fa-f]";
  private static final Pattern COLON_FIELDS =
      Pattern.compile("(?:[^:]*://)?((?:" + RECORD_HOST + "):(?:[0-9]{1,5}|\\*)):[^:/?#,]*:");
  private static final Pattern HEX_GROUPS = Pattern.compile("[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]*");
  private static final int HOST = 0;
  private static final int PORT = 1;
  private static final int PATH = 2;

  private record Pair(String key, String value) {
    static Pair split(String text, String separator) {
      String key = until(text, separator);
      return new Pair(key, text.substring(Math.min(key.length() + 1, text.length())));
    }
  }

  private Addresses() {}

  /** Returns {@code host:port/path}, or null if the string has no host, or a password could be mistaken for it. */
  public static String of(String text) {
    String address = has(until(text, "="), ":/@?(") ? readUrl(text) : readList(text);
    return address == null || has(address, "=@?#;&" + SPACES) ? null : address;
  }

  /**
   * Reads JSON, and {@code host:port} with two or more further fields. Returns null for other forms, and an empty string
   * without an address.
   */
  public static String ofRecord(String text) {
    if (JSON_START.matcher(text).lookingAt()) {
      return "";
    }
    Matcher fields = COLON_FIELDS.matcher(text);
    if (!fields.lookingAt() || isIpv6(until(text.substring(fields.start(1)), "%/?#"))) {
      return null;
    }
    // This could also be user:password@host.
    return text.contains("@") ? "" : fields.group(1);
  }

  private static boolean isIpv6(String text) {
    return HEX_GROUPS.matcher(text).matches() && (text.contains("::") || text.split(":", -1).length > 5);
  }

  /** Reads {@code key=value} pairs. The first value shows whether semicolons or spaces separate them. */
  private static String readList(String text) {
    Pair first = Pair.split(text, "=");
    String rest = first.value();
    // A password in the first place could fake either separator.
    if (isPassword(first.key()) && rest.contains(";") && has(rest, SPACES)) {
      return null;
    }
    return join("", quotedPairs(text, until(rest, "=").contains(";") || !rest.contains("=") ? ";" : SPACES));
  }

  /** Reads {@code [scheme://][credentials@]location}. */
  private static String readUrl(String text) {
    String scheme = schemeOf(text);
    String rest = text.substring(scheme.length());
    int at = rest.lastIndexOf('@');
    if (at < 0 || !scheme.isEmpty() && hasAtInParameters(scheme, rest)) {
      return readLocation(scheme, rest);
    }
    String credentials = rest.substring(0, at);
    int start = at + 1 + schemeOf(rest.substring(at + 1)).length();
    String location = rest.substring(rest.startsWith("//", start) ? start + 2 : start);
    return mayHaveParameter(credentials) || mayHaveHost(scheme, credentials, location) ? null : readLocation(scheme, location);
  }

  /** Returns whether each {@code @} belongs to a parameter, as in {@code db/shop?password=p@ss}. */
  private static boolean hasAtInParameters(String scheme, String rest) {
    String[] pieces = rest.split("@", -1);
    String address = until(pieces[0], "?;");
    String parameters = pieces[0].substring(address.length());
    // A colon could begin a password, but JDBC drivers read a number after it as the port.
    boolean isJdbc = scheme.startsWith("jdbc:") && !COLON_WITHOUT_PORT.matcher(address).find();
    return (isJdbc || colons(scheme + address) == 1)
        && (parameters.contains("user=") || parameters.contains("password="))
        && Arrays.stream(pieces).skip(1).noneMatch(piece -> has(until(piece, "?;&"), ":/("));
  }

  /** Returns whether an {@code =} could follow a key, so that the text after the {@code @} is the rest of its value. */
  private static boolean mayHaveParameter(String credentials) {
    if (!credentials.contains("=")) {
      return false;
    }
    String before = credentials.substring(0, credentials.lastIndexOf('='));
    return !until(before, "=").contains(":") || colons(before) > 1 || has(before, "?&;,(" + SPACES);
  }

  /** Returns whether the credentials could be an address, as in {@code db:80/users/a@b}. */
  private static boolean mayHaveHost(String scheme, String credentials, String location) {
    boolean hasPort = !credentials.contains("=") && PORT_START.matcher(until(location, "/?#;")).find();
    String[] pieces = credentials.split("@", -1);
    for (int index = 0; index < pieces.length; index++) {
      String host = until(pieces[index], "/?#;," + SPACES);
      if (host.equals(pieces[index])) {
        continue;
      }
      char next = pieces[index].charAt(host.length());
      // A bare word gives way to a host with a port, as in scott/tiger@db:1521, unless it follows the scheme.
      boolean givesWay = hasPort && !host.isEmpty() && "/?#".indexOf(next) >= 0 && (index > 0 || scheme.isEmpty());
      if (host.contains(":") ? HOST_END.matcher(host).find() || host.endsWith(":") && next == '/' : !givesWay) {
        return true;
      }
    }
    return false;
  }

  /** Reads an address with its parameters, or Oracle's {@code (KEY=value)} descriptor. */
  private static String readLocation(String scheme, String text) {
    String address = until(text, "?#;");
    String parameters = text.substring(address.length());
    if (text.startsWith("(")) {
      return parameters.isEmpty() ? join("", plainPairs(text.split("[()]"))) : null;
    }
    // Further URLs may follow the parameters of the first.
    if (parameters.contains(",") && parameters.contains("://")) {
      return null;
    }
    if (parameters.startsWith(";")) {
      return join(address, quotedPairs(parameters, ";"));
    }
    return join(address, scheme.startsWith("http") ? List.of() : plainPairs(parameters.split("&")));
  }

  /** Adds the hosts, ports and paths among the pairs to an address, which may be empty. */
  private static String join(String start, List<Pair> pairs) {
    if (pairs == null) {
      return null;
    }
    Pair hostAndPath = Pair.split(start, "/");
    String[] fields = {hostAndPath.key(), "", hostAndPath.value()};
    boolean followsPassword = false;
    for (Pair pair : pairs) {
      if (isPassword(pair.key())) {
        followsPassword = true;
      } else if (pair.value().contains("=") && isPassword(pair.value())) {
        // The list has another separator, so the next pairs may be parts of this password.
        return null;
      }
      int field = fieldOf(pair.key());
      if (field >= 0 && !pair.value().isEmpty()) {
        // A second value could be the rest of a password that lacks its quotes.
        if (!fields[field].isEmpty() && followsPassword) {
          return null;
        }
        fields[field] += (fields[field].isEmpty() ? "" : ",") + pair.value();
      }
    }
    if (trim(fields[HOST], "/").isEmpty() || !trim(fields[PORT], "0123456789,").isEmpty()) {
      return null;
    }
    return fields[HOST] + (fields[PORT].isEmpty() ? "" : ":") + fields[PORT] + "/" + fields[PATH];
  }

  /** Returns -1 for a key whose value is never shown. */
  private static int fieldOf(String key) {
    return switch (letters(key)) {
      case "host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr", "networkaddress",
          "failoverpartner", "instancename", "cloudsqlinstance", "service", "socket", "socketpath", "unixsocket" -> HOST;
      case "port", "portnumber" -> PORT;
      case "dbname", "database", "databasename", "initialcatalog", "servicename" -> PATH;
      default -> -1;
    };
  }

  private static List<Pair> plainPairs(String[] pieces) {
    return Arrays.stream(pieces)
        .map(piece -> Pair.split(piece, "="))
        .map(pair -> new Pair(pair.key(), trim(pair.value(), SPACES)))
        .toList();
  }

  /** Splits a list whose values may be quoted. Returns null if it is malformed. */
  private static List<Pair> quotedPairs(String list, String separators) {
    List<Pair> pairs = new ArrayList<>();
    for (String text = trimStart(list, separators + SPACES); !text.isEmpty(); text = trimStart(text, separators + SPACES)) {
      Pair next = Pair.split(text, "=");
      String key = trim(next.key(), SPACES);
      String rest = trimStart(next.value(), SPACES);
      if (key.isEmpty() || !text.contains("=") || has(key, separators + "'\"{}")) {
        return null;
      }
      String closer = rest.isEmpty() ? "" : CLOSERS.getOrDefault(rest.substring(0, 1), "");
      int end = valueEnd(rest, closer, separators);
      if (!closer.isEmpty() && end == rest.length()) {
        return null;
      }
      text = rest.substring(end + closer.length());
      if (!trim(until(text, separators), SPACES).isEmpty()) {
        return null;
      }
      pairs.add(new Pair(key, trim(rest.substring(closer.length(), end), SPACES)));
    }
    return pairs;
  }

  /** Between semicolons, a quote is escaped by doubling it. Between spaces, a backslash escapes any character. */
  private static int valueEnd(String text, String closer, String separators) {
    for (int end = closer.length(); end < text.length(); end++) {
      if (separators.equals(";") ? !closer.isEmpty() && text.startsWith(closer + closer, end) : text.charAt(end) == '\\') {
        end++;
      } else if ((closer.isEmpty() ? separators : closer).indexOf(text.charAt(end)) >= 0) {
        return end;
      }
    }
    return text.length();
  }

  private static String schemeOf(String text) {
    Matcher scheme = SCHEME.matcher(text);
    return scheme.lookingAt() ? scheme.group() : "";
  }

  private static boolean isPassword(String key) {
    String letters = letters(key);
    return letters.contains("pass") || letters.contains("pwd");
  }

  private static String letters(String key) {
    return NON_LETTERS.matcher(key).replaceAll("").toLowerCase(Locale.ROOT);
  }

  private static long colons(String text) {
    return text.chars().filter(letter -> letter == ':').count();
  }

  private static String until(String text, String stops) {
    int end = 0;
    while (end < text.length() && stops.indexOf(text.charAt(end)) < 0) {
      end++;
    }
    return text.substring(0, end);
  }

  private static boolean has(String text, String characters) {
    return until(text, characters).length() < text.length();
  }

  private static String trimStart(String text, String characters) {
    int start = 0;
    while (start < text.length() && characters.indexOf(text.charAt(start)) >= 0) {
      start++;
    }
    return text.substring(start);
  }

  public static String trim(String text, String characters) {
    int end = text.length();
    while (end > 0 && characters.indexOf(text.charAt(end - 1)) >= 0) {
      end--;
    }
    return trimStart(text.substring(0, end), characters);
  }
}
