package breakerd;

/**
 * How the agent's configuration covers a service. An application can use it to decide whether its own thresholds should apply.
 */
public enum PolicyKind {
  /**
   * The agent's configuration file has an entry for the service. {@link FakeBreakerClient} also reports this value.
   */
  ENTRY,
  /** Only the agent's defaults apply, or the agent has not decided a call yet. */
  DEFAULTS,
  /** The service is in shadow mode: the agent only counts the calls that it would reject. */
  SHADOW
}
