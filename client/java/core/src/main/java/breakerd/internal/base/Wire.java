package breakerd.internal.base;

import java.io.IOException;
import java.nio.charset.StandardCharsets;

/** The greeting, the revisions and the encoding of the line protocol, as agent/docs/internals/lines.md specifies them. */
public final class Wire {
  public static final String HELLO = "BRKD\2\200\2\200";

  /** Shares are in parts per million. */
  public static final long ALL_CALLS = 1_000_000;

  /** An agent of an earlier revision would end the connection for the verb {@code pool}. */
  public static final long POOL_REVISION = 2;

  /** An agent of an earlier revision knows neither the verb {@code claim} nor a decision's kind of policy. */
  public static final long CLAIM_REVISION = 3;

  /** An agent of an earlier revision does not know the verb {@code waiting}, and counts each refused attempt. */
  public static final long WAIT_REVISION = 4;

  /** An agent of an earlier revision does not know the verb {@code own}, and takes a lifted call for an ordinary one. */
  public static final long OWN_REVISION = 4;

  /** An agent of an earlier revision does not know the verbs {@code hold} and {@code release}. */
  public static final long HOLD_REVISION = 5;

  /** An agent of an earlier revision has no weights. */
  static final long CHOICE_REVISION = 5;

  /** An agent of an earlier revision takes a call that continues its request for an ordinary one. */
  public static final long SCOPE_REVISION = 5;

  /** The first revision with the verb {@code serves}. */
  public static final long SERVES_REVISION = 5;

  /** The first revision with the verb {@code repeated}. */
  static final long REPEAT_REVISION = 6;

  /** The first revision with the verbs {@code lookup} and {@code testing}. */
  static final long TEST_REVISION = 7;

  /** The first revision with {@code lag}. */
  static final long LAG_REVISION = 8;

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
      case 1 -> "the agent is too old for this library, or for namespaces; upgrade it";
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
