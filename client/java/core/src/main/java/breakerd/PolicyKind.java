package breakerd;

/** How the agent's configuration covers a service. It tells an application whether thresholds of its own should apply. */
public enum PolicyKind {
  /** The agent's file has an entry for the service. An agent that is too old to say so, and the fake, report this too. */
  ENTRY,
  /** Only the agent's defaults apply, or the agent has not decided a call yet. */
  DEFAULTS,
  /** The agent only watches the service. */
  SHADOW
}
