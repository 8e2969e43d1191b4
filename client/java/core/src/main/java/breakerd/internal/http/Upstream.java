package breakerd.internal.http;

import breakerd.Outcome;
import breakerd.internal.outcome.ClientErrors;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** What the connections to one host name and port share. tests/data/retirement.json has the cases of its rules. */
final class Upstream {
  /** Replaces a default pool at once, but adds few handshakes to an outage. */
  private static final double TOKENS_MAX = 10;

  private static final double TOKENS_PER_SECOND = 3;

  /** So many new connections in a row may fail before the fault counts as that of all pods. */
  private static final int SPARES_MAX = 5;

  /** A run of bad calls that is less likely than this is no accident. */
  private static final double CHANCE_MAX = 0.001;

  /** The share of bad calls covers about a hundred calls. */
  private static final double SHARE_WEIGHT = 0.01;

  /** A slow success is forgotten after some dozens of quick ones. */
  private static final double DECAY = 0.9;

  /** A busy process explains a shorter wait. */
  private static final long HANG_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(50);

  private static final long FIRST_HANG_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

  /** Before the test of an address that is not out. A rare caller must not lose most of its calls to tests. */
  private static final int CALLS_BETWEEN_TESTS = 10;

  /** The class of the address that has connected last, or null. */
  volatile Class<?> family;

  /** The addresses of that family in the latest answer, as instances. */
  volatile List<String> instances = List.of();

  private double tokens = TOKENS_MAX;
  private long refilled;
  private int spares;
  private int callsUntilTest = CALLS_BETWEEN_TESTS;
  private double slowestNanos;

  /** Of the calls that follow a success on their connection. */
  private double badShare;

  Upstream(long now) {
    refilled = now;
  }

  /** Returns whether a call speaks against its connection. */
  synchronized boolean isBad(Outcome outcome, long tookNanos) {
    return switch (outcome.result()) {
      case FAILURE, THROTTLED, TIMEOUT -> !outcome.kind().equals(ClientErrors.POOL_TIMEOUT.kind());
      case ABANDONED -> tookNanos >= (slowestNanos == 0 ? FIRST_HANG_NANOS : Math.max(2 * slowestNanos, HANG_MIN_NANOS));
      case CANCELLED -> outcome.kind().equals("overtaken");
      case SUCCESS, IGNORED -> false;
    };
  }

  synchronized void noteRequest(boolean isTest) {
    callsUntilTest = isTest ? CALLS_BETWEEN_TESTS : Math.max(callsUntilTest - 1, 0);
  }

  synchronized boolean mayTestSuspects() {
    return callsUntilTest == 0;
  }

  synchronized void noteSuccess(long tookNanos) {
    slowestNanos = Math.max(tookNanos, slowestNanos * DECAY);
  }

  synchronized void noteWorkingConnection() {
    spares = SPARES_MAX;
  }

  synchronized void noteCallAfterSuccess(boolean isBad) {
    badShare += ((isBad ? 1 : 0) - badShare) * SHARE_WEIGHT;
  }

  /** Returns whether one more connection may be retired now. */
  synchronized boolean spendToken(long now) {
    tokens = Math.min(tokens + Math.max(now - refilled, 0) / 1e9 * TOKENS_PER_SECOND, TOKENS_MAX);
    refilled = now;
    boolean isGranted = tokens >= 1;
    tokens -= isGranted ? 1 : 0;
    return isGranted;
  }

  /** Returns whether a connection may be retired without a token, because a new one would probably do better. */
  synchronized boolean spendSpare(int run) {
    boolean isGranted = spares > 0 && Math.pow(badShare, run) < CHANCE_MAX;
    spares -= isGranted ? 1 : 0;
    return isGranted;
  }
}
