package breakerd.internal.base;

import java.nio.charset.StandardCharsets;
import java.util.regex.Pattern;

/** The agent's rules for the name of a service. */
public final class ServiceNames {
  /** How many names one client keeps state for. */
  public static final int SERVICES_MAX = 16_384;

  private static final int BYTES_MAX = 200;
  private static final String SEGMENT = "[^/*\\p{IsWhite_Space}\\p{Cc}]+";
  private static final Pattern PATH = Pattern.compile(SEGMENT + "(/" + SEGMENT + "){0,3}");

  private static final Pattern INVISIBLE = codePoints("[00ad 034f 061c 115f 1160 17b4 17b5 180b-180f 200b-200f 2028-202e"
      + " 2060-206f 2800 3164 fdd0 fe00-fe0f feff ffa0 fff0-fffb 1bca0-1bca3 1d173-1d17a e0000-e0fff]");
  private static final String ARABIC = "[0600-08ff fb50-fdff fe70-fefc 1e900-1e95f]";
  private static final String INDIC = "[0900-109f 1700-17ff 1900-1cff a800-abff 11000-11fff]";
  private static final String SYMBOL = "[00a9 00ae 203c 2049 2100-2bff 3030 303d 3297 3299 fe0f 1f000-1faff]";
  private static final String VARIANT = "[fe00-fe0f e0100-e01ef]";

  /** A character, followed by an invisible one that changes how it is rendered. */
  private static final Pattern RENDERED = codePoints(String.join("|",
      ARABIC + "[200c 200d]" + ARABIC, INDIC + "[200c 200d]", SYMBOL + "200d" + SYMBOL,
      "[" + SYMBOL + "2e80-9fff f900-faff 20000-3ffff]" + VARIANT, "." + VARIANT + "20e3",
      "[1820-18aa][180b-180f]", "[1f3f4 e0020-e007e][e0020-e007f]"));

  private ServiceNames() {}

  /** Returns the name, or throws {@link IllegalArgumentException} if the agent would not guard it. */
  public static String require(String name) {
    if (!isValid(name)) {
      throw new IllegalArgumentException("the agent would not guard \"" + name + "\": a service name has at most " + BYTES_MAX
          + " bytes in 1 to 4 non-empty segments separated by '/', without '*', whitespace or invisible characters");
    }
    return name;
  }

  public static boolean isValid(String name) {
    return name.getBytes(StandardCharsets.UTF_8).length <= BYTES_MAX && PATH.matcher(name).matches() && !hasInvisible(name);
  }

  private static boolean hasInvisible(String name) {
    return INVISIBLE.matcher(name).results().anyMatch(found ->
        found.start() == 0 || !RENDERED.matcher(name.substring(name.offsetByCodePoints(found.start(), -1))).lookingAt());
  }

  /** Compiles a pattern whose characters are hexadecimal code points. */
  private static Pattern codePoints(String pattern) {
    return Pattern.compile(pattern.replaceAll("(\\p{XDigit}{4,5}) ?", "\\\\x{$1}"));
  }
}
