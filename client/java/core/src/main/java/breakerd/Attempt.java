package breakerd;

/** The result of one request for a permit by a call that may wait. */
sealed interface Attempt {
  record Allowed(Grant grant, boolean isUnguarded) implements Attempt {}

  /** Nobody sees or counts a refusal until a call's wait ends with it. */
  record Refused(RejectedException cause, Source source, long received) implements Attempt {
    Refused(RejectedException cause, Source source) {
      this(cause, source, System.nanoTime());
    }

    /** Returns whether a hang has outlasted the patience, so that only jobs wait. */
    boolean isHang() {
      return source == Source.RESERVE || source == Source.AGENT && cause.code().equals("pool_full");
    }

    /** Returns whether even a call without a wait would wait through this. */
    boolean isPause() {
      return source == Source.PATIENCE || cause.code().equals("calls_overdue");
    }

    boolean isForCapacity() {
      return cause.code().equals("max_concurrent") || cause.code().equals("pool_full");
    }
  }

  /** Who has refused, which decides where a rejection is counted. The reserve's is PATIENCE while ordinary calls wait. */
  enum Source { AGENT, RESERVE, PATIENCE, CLIENT, LOCAL_BREAKER }
}
