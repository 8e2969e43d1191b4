package breakerd.internal.base;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.StringTokenizer;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Finds what may be shown of a list's entry. {@code tests/data/instance_names.json} has examples.
 *
 * <p>Names reach other hosts, so an entry is shown only in a form that is known to be safe, and never by removing what
 * looks secret. A string with a second reading has no address. All five libraries have the same functions.
 */
public final class Addresses {
  private static final String SPACES = " \t\n\013\f\r";
  private static final Map<String, String> CLOSERS = Map.of("'", "'", "\"", "\"", "{", "}");
  private static final Pattern SCHEME = Pattern.compile(" *[A-Za-z0-9+.:_-]*://");
  private static final Pattern COLON_WITHOUT_PORT = Pattern.compile(":(?![0-9]+(?:[,/]|\\z))");
  private static final Pattern PORT_START = Pattern.compile(":[0-9]");
  private static final Pattern HOST_END = Pattern.compile("(:[0-9]+|[)\\]])\\z");
  private static final Pattern NON_LETTERS = Pattern.compile("[^A-Za-z]+");
  private static final int HASH_DIGITS = 8; // Of 100 paths on one host, two have the same hash in one list of a million.
  private static final int PAIRS_MAX = 256; // More than any driver has keys. It bounds the cost of reading a list.
  private static final int WORDS_MAX = 3; // Of a label. A host, port, user and password are four.
  // The characters of a name, as the inside of a class. They lack the punctuation that separates fields.
  private static final String NAME = "\\w.*+~$(){}\\-\\x{80}-\\x{10ffff}";
  private static final String IPV4 = "\\d{1,3}(?:\\.\\d{1,3}){3}";
  private static final String ANY_PORT = "(?::\\d{1,5})";
  private static final String BRACKETED = "\\[[0-9A-Fa-f:.]*(?:%[" + NAME + "]*)?\\]";
  private static final Predicate<String> WORD = whole("[" + NAME + "\\[\\]\\\\]+");
  private static final Predicate<String> GROUPED = whole("[" + NAME + "]+/[" + NAME + "]+");
  private static final Predicate<String> ENDS_WITH_PORT = Pattern.compile(ANY_PORT + "\\z").asPredicate();
  private static final Predicate<String> HOST_AND_PORT = whole("(?:(?:tcp|dns|ipv4|ipv6|unix|unix-abstract):)?"
      + "(?:[" + NAME + "]*|%2[Ff][" + NAME + "%]*|" + BRACKETED + ")" + ANY_PORT + "?");
  private static final Predicate<String> HEX_GROUPS =
      whole("(?:\\p{XDigit}{0,4}:){2,8}(?:\\p{XDigit}{0,4}|\\d{5}|" + IPV4 + ")(?:%[" + NAME + "]+)?" + ANY_PORT + "?");
  // A host that cannot be a user's name.
  private static final Predicate<String> LITERAL = whole("(?i)(?:" + IPV4 + "|" + BRACKETED + "|localhost)" + ANY_PORT + "?");
  // Words that are a printed structure or a header's value, or have a domain or a port among them.
  private static final Predicate<String> NO_LABEL = start("(?is)[\\[{(]|(?:bearer|basic) |.*(?:\\.[a-z]| \\d{2,5} )");
  // As in proxy lists and .pgpass, whose host can be a socket's directory, and whose port can be an asterisk.
  private static final String RECORD_HOST =
      BRACKETED + "|/[" + NAME + "/]*|[" + NAME + "]+|(?:\\p{XDigit}{0,4}\\\\?:){2,7}?\\p{XDigit}{1,4}";
  private static final Pattern COLON_FIELDS = Pattern.compile("((?:" + RECORD_HOST + ")(?:" + ANY_PORT + "|:\\*)):[^:/?#,]*:");
  private static final Predicate<String> ADDRESS_FIELDS = start(":(?:\\[|" + IPV4 + ":|[^:]*" + ANY_PORT + "(?:[/?#\\s]|\\z))");
  // Text before an @ that is the start of a structure, header or record, whose password has the @.
  private static final Predicate<String> FIELD_START =
      start("[\\[{(]|" + IPV4 + ":|[^:/]*(?:[|,;\\s]|: |" + ANY_PORT + "[:|,;\\s])");
  // Schemes whose path is a database, an index, a virtual host, a socket or a gRPC target.
  private static final String SCHEMES =
      "postgres|postgresql|pgsql|cockroachdb|redshift|mysql|mysqlx|mariadb|sqlserver|mssql|oracle|db2|clickhouse"
      + "|snowflake|trino|presto|sqlite|redis|rediss|redis-sentinel|valkey|valkeys|memcached|mongodb|cassandra"
      + "|couchbase|couchbases|neo4j|bolt|amqp|amqps|kafka|nats|unix|ipc|dns|xds|passthrough";
  // Those URLs, names with colons, sockets, the forms of Go's MySQL driver and Oracle, and host;key=value.
  private static final Predicate<String> CONNECTION = start("(?is) *(?:" + SCHEMES + ")(?:\\+[\\w+.-]*)?://"
      + "| *(?:jdbc|r2dbc|sqlite|unix|unix-abstract):|arn:aws|[.~]{0,2}/[^/]|[" + NAME + "/]*\\.sock\\z"
      + "|(?:.*@)?(?:(?:tcp[46]?|unix|cloudsql[a-z-]*)\\(|\\( *[a-z_]+ *=)|(?:" + SCHEME + ")?[^/?#;@,]*;[^/]*\\z");
  private static final Predicate<String> COLON_NAME = start("jdbc:|r2dbc:|sqlite:|arn:aws");
  private static final Predicate<String> ORACLE = start("(?i) *(?:jdbc:|r2dbc:)?oracle");
  // Oracle's user/password@. A password with a slash looks like a path, so it needs quotes or the usual port.
  private static final Predicate<String> ORACLE_LOGIN = start("[\\w$#]+/(?:\"[^\"]*\"@|[^/]*@|[^@]*@(?s:.*):152\\d)");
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

  /** Returns {@code host:port/database}, {@code host:port~hash} or a label. It is empty if the entry has no safe form. */
  public static String of(String text) {
    String ofRecord = ofRecord(text);
    if (ofRecord != null) {
      return ofRecord;
    }
    String address = until(withoutScheme(text), "?#");
    boolean isPlain = !has(text, "@=");
    if (isPlain && (isLabel(text) || isAddress(trimEnd(address, "/")))) {
      return trim(address, "/").isEmpty() ? "_" : address;
    }
    boolean isList = text.contains("=") && !has(until(text, "="), ":/@?(");
    boolean isLogin = ORACLE_LOGIN.test(text) && !LITERAL.test(until(text, "/"));
    if (!(isList || isLogin || CONNECTION.test(text))) {
      return readOtherUrl(text);
    }
    if (count(text, '=') > PAIRS_MAX) {
      return "";
    }
    if (!isPlain) {
      address = Objects.toString(isList ? readList(text) : readUrl(text), "");
    }
    // Without a scheme, only a socket has several segments.
    boolean hasPath = (isList || isLogin) && !until(address, "/.").isEmpty() && count(trim(address, "/"), '/') > 1;
    return !hasPath && isLocation(text, address, isLogin || ORACLE.test(text)) ? address : "";
  }

  /** Reads {@code host:port} with two or more further fields. Returns null for other forms, and "" without an address. */
  public static String ofRecord(String text) {
    String rest = text.startsWith("://", text.indexOf(':')) ? withoutScheme(text) : text;
    Matcher fields = COLON_FIELDS.matcher(rest);
    if (!fields.lookingAt() || isIpv6(until(rest, "%/?#"))) {
      return null;
    }
    // This could also be user:password@host or user:password:host:port.
    boolean isReversed = ADDRESS_FIELDS.test(rest.substring(fields.end(1))) && !LITERAL.test(fields.group(1));
    return text.contains("@") || isReversed ? "" : fields.group(1);
  }

  /** Returns whether it is {@code group/name}, or a few words that are not an address with its credentials. */
  private static boolean isLabel(String text) {
    if (text.contains("/")) {
      return GROUPED.test(text) && !until(text, "/").contains(".") && !LITERAL.test(until(text, "/"));
    }
    List<String> words = piecesOf(text, SPACES);
    return words.size() <= WORDS_MAX && words.stream().allMatch(WORD)
        && (words.size() <= 1 || !NO_LABEL.test(String.join(" ", words)) && words.stream().noneMatch(LITERAL));
  }

  /** Returns whether it is a host, a host beside its port, or a list of which no item could be a password. */
  private static boolean isAddress(String text) {
    List<String> items = piecesOf(text, ",;" + SPACES).stream().map(Addresses::withoutScheme).toList();
    boolean isPair = items.size() == 2 && ENDS_WITH_PORT.test(":" + items.getLast());
    return items.stream().allMatch(Addresses::isHost)
        && (items.size() <= 1 || isPair || items.stream().allMatch(ENDS_WITH_PORT.or(LITERAL)));
  }

  /** Returns whether a connection string's address has only hosts, ports and names. */
  private static boolean isLocation(String text, String address, boolean isOracle) {
    int last = address.lastIndexOf(':');
    // Oracle's SID or kind of server follows the port.
    boolean hasSid =
        isOracle && text.contains("@") && count(address, ':') > 1 && isHost(trimEnd(address.substring(last + 1), "/"));
    boolean hasColons = text.toLowerCase(Locale.ROOT).contains("cloudsql") || COLON_NAME.test(address) && !isOracle;
    return piecesOf(hasSid ? address.substring(0, last) : address, hasColons ? "/,():" : "/,()").stream()
        .allMatch(piece -> isHost(piece) || isHost(piece.replace('%', '_').replace('\\', '_')));
  }

  private static boolean isHost(String text) {
    return HOST_AND_PORT.test(text) || isIpv6(text);
  }

  private static boolean isIpv6(String text) {
    return HEX_GROUPS.test(text) && (text.contains("::") || count(text, ':') >= 5);
  }

  /** Reads a URL whose path may hold a key, so that only its hash is shown. */
  private static String readOtherUrl(String text) {
    String rest = withoutScheme(text).replaceFirst("^//", "");
    String authority = until(rest, "/?#");
    int at = authority.lastIndexOf('@');
    String credentials = authority.substring(0, Math.max(at, 0));
    String host = authority.substring(at + 1);
    String tail = rest.substring(authority.length());
    String path = trim(until(tail, "?#"), "/");
    if (!isAddress(host) || FIELD_START.test(credentials)) {
      return "";
    }
    // Before a later @, the host could be a user's name or a part of a password.
    boolean isOnlyHost = at < 0 && (LITERAL.test(host) || host.contains(".") && !host.contains(":"));
    boolean isUncertain = tail.contains("@") && !isOnlyHost || mayHaveParameter(credentials);
    if (!path.isEmpty()) {
      return isUncertain ? hashOf(host + "/" + path) : host + hashOf(path);
    }
    return isUncertain || tail.contains(",") && tail.contains("://") ? "" : host;
  }

  private static String hashOf(String path) {
    try {
      byte[] hash = MessageDigest.getInstance("SHA-256").digest(path.getBytes(StandardCharsets.UTF_8));
      return "~" + HexFormat.of().formatHex(hash).substring(0, HASH_DIGITS);
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("every Java platform has SHA-256", e);
    }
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
    boolean isUncertain = mayHaveParameter(credentials) || FIELD_START.test(credentials);
    return isUncertain || mayHaveHost(scheme, credentials, location) ? null : readLocation(scheme, location);
  }

  /** Returns whether each {@code @} belongs to a parameter, as in {@code db/shop?password=p@ss}. */
  private static boolean hasAtInParameters(String scheme, String rest) {
    String[] pieces = rest.split("@", -1);
    String address = until(pieces[0], "?;");
    String parameters = pieces[0].substring(address.length());
    // A colon could begin a password, but JDBC drivers read a number after it as the port.
    boolean isJdbc = scheme.startsWith("jdbc:") && !COLON_WITHOUT_PORT.matcher(address).find();
    return (isJdbc || count(scheme + address, ':') == 1)
        && (parameters.contains("user=") || parameters.contains("password="))
        && Arrays.stream(pieces).skip(1).noneMatch(piece -> has(until(piece, "?;&"), ":/("));
  }

  /** Returns whether an {@code =} could follow a key, so that the text after the {@code @} is the rest of its value. */
  private static boolean mayHaveParameter(String credentials) {
    if (!credentials.contains("=")) {
      return false;
    }
    String before = credentials.substring(0, credentials.lastIndexOf('='));
    return !until(before, "=").contains(":") || count(before, ':') > 1 || has(before, "?&;,(" + SPACES);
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

  private static String withoutScheme(String text) {
    return text.substring(schemeOf(text).length());
  }

  private static boolean isPassword(String key) {
    String letters = letters(key);
    return letters.contains("pass") || letters.contains("pwd");
  }

  private static String letters(String key) {
    return NON_LETTERS.matcher(key).replaceAll("").toLowerCase(Locale.ROOT);
  }

  private static Predicate<String> whole(String regex) {
    return Pattern.compile(regex).asMatchPredicate();
  }

  private static Predicate<String> start(String regex) {
    Pattern pattern = Pattern.compile(regex);
    return text -> pattern.matcher(text).lookingAt();
  }

  private static long count(String text, char character) {
    return text.chars().filter(letter -> letter == character).count();
  }

  private static List<String> piecesOf(String text, String separators) {
    return Collections.list(new StringTokenizer(text, separators)).stream().map(String::valueOf).toList();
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

  private static String trimEnd(String text, String characters) {
    int end = text.length();
    while (end > 0 && characters.indexOf(text.charAt(end - 1)) >= 0) {
      end--;
    }
    return text.substring(0, end);
  }

  public static String trim(String text, String characters) {
    return trimStart(trimEnd(text, characters), characters);
  }
}
