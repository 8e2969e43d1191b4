package breakerd;

/** The source of decisions: the link to the real agent, or a fake. */
interface Agent {
  /** Grants a call or throws {@link RejectedException}. {@code sampled} is the share that has selected it, or zero. */
  Grant acquire(Service service, long sampled);

  void fellBack(String service, boolean answered);

  boolean flush();

  void close();

  BreakerClient.Counters counters();
}
