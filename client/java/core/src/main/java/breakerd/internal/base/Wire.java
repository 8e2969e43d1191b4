package breakerd.internal.base;

import java.io.IOException;
import java.nio.charset.StandardCharsets;

/** The greeting and the encoding of the line protocol, as agent/docs/internals/lines.md specifies them. */
public final class Wire {
  public static final String HELLO = "BRKD\2\200\2\200";

  /** Shares are in parts per million. */
  public static final long ALL_CALLS = 1_000_000;

  public static final long REVISION_MIN = 8;
  public static final String TOO_OLD = "the agent is too old; upgrade it to 0.2.5 or later";

  private Wire() {}

  /** Returns the first bytes of a connection in a namespace, which may be empty. */
  public static byte[] helloIn(String namespace) throws IOException {
    if (!namespace.matches("[\\w.-]{0,63}")) {
      throw new IOException("invalid namespace \"" + namespace + "\": expected 1 to 63 of A-Z a-z 0-9 . _ -");
    }
    String preface = namespace.isEmpty() ? "" : "BRKD\3\200\3\200" + (char) namespace.length() + namespace;
    return (preface + HELLO).getBytes(StandardCharsets.ISO_8859_1);
  }

  /** Returns why a greeting is no welcome, or null. */
  public static String refusalIn(byte[] greeting) {
    return switch (new String(greeting, 0, 4, StandardCharsets.ISO_8859_1).equals("BRKD") ? greeting[6] : -1) {
      case 0 -> null;
      case 1 -> TOO_OLD;
      case 2 -> "the agent has reached its limit of connections; use one client per process";
      default -> "the socket does not belong to a breakerd agent";
    };
  }

  public static String line(String verb, Object... fields) {
    StringBuilder line = new StringBuilder(verb);
    for (Object field : fields) {
      line.append('\t').append(field);
    }
    return line.append('\n').toString();
  }

  /** Makes a text fit into a line. A name that it changes is invalid, and stays so. */
  public static String text(String text, int lengthMax) {
    char[] letters = text.substring(0, Math.min(text.length(), lengthMax)).toCharArray();
    for (int index = 0; index < letters.length; index++) {
      letters[index] = Character.isISOControl(letters[index]) ? ' ' : letters[index];
    }
    return new String(letters);
  }
}
