package breakerd.internal.http;

import breakerd.Outcome;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** Decides when one connection of an HTTP client is retired. */
final class KeptConnection {
  /** New pods get calls after about a minute. The range keeps connections from ending together. */
  private static final long AGE_MIN_NANOS = TimeUnit.SECONDS.toNanos(50);

  private static final long AGE_MAX_NANOS = TimeUnit.SECONDS.toNanos(70);

  /** Its address and port. */
  final String instance;

  private final Upstream upstream;
  private final long expires;
  private boolean isJudged;
  private boolean isRetired;

  /** Its bad calls in a row. */
  private int run;

  /** One good call does not show a repair, so the connection of a test is retired. */
  KeptConnection(Upstream upstream, String instance, boolean isTest, long now) {
    this.upstream = upstream;
    this.instance = instance;
    isRetired = isTest;
    expires = now + ThreadLocalRandom.current().nextLong(AGE_MIN_NANOS, AGE_MAX_NANOS);
  }

  /** Notes the end of a call, and retires the connection after a bad one, within the limit. */
  synchronized void judge(Outcome outcome, long tookNanos, long now) {
    boolean isBad = upstream.isBad(outcome, tookNanos);
    if (outcome.result() == Outcome.Result.SUCCESS) {
      upstream.noteSuccess(tookNanos);
    } else if (!isBad || isRetired) {
      return;
    }
    if (isJudged && run == 0) {
      upstream.noteCallAfterSuccess(isBad);
    } else if (!isJudged && !isBad) {
      upstream.noteWorkingConnection();
    }
    isJudged = true;
    run = isBad ? run + 1 : 0;
    isRetired |= isBad && (upstream.spendToken(now) || upstream.spendSpare(run));
  }

  /** Retires the connection of an address that calls should leave. Only a weight of zero overrides the limit. */
  synchronized void leaveOutlier(double weight, long now) {
    isRetired = isRetired || weight == 0 || upstream.spendToken(now);
  }

  synchronized boolean isRetired(long now) {
    return isRetired || now - expires >= 0;
  }
}
