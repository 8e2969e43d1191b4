package breakerd;

/** The result of one request for a permit by a call that may wait. */
sealed interface Attempt {
  record Allowed(Grant grant, boolean isUnguarded) implements Attempt {}

  /** Nobody sees or counts a refusal until a call's wait ends with it. */
  record Refused(RejectedException cause, Source source, long received) implements Attempt {
    Refused(RejectedException cause, Source source) {
      this(cause, source, System.nanoTime());
    }

    boolean isForCapacity() {
      return cause.code().equals("max_concurrent") || cause.code().equals("pool_full");
    }
  }

  /** Who has refused, which decides where a rejection is counted. */
  enum Source { AGENT, RESERVE, CLIENT, LOCAL_BREAKER }
}
