/**
 * Guards calls with the circuit breakers of the host's breakerd agent. Start with {@link breakerd.BreakerClient}.
 *
 * <p>The agent pushes its decisions over a Unix socket, so most calls are decided in this process. If the agent is
 * unavailable, calls are allowed.
 */
package breakerd;
