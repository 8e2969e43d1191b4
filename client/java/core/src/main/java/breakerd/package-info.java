/**
 * Guards calls with the circuit breakers of the host's breakerd agent. Start with {@link breakerd.BreakerClient}.
 *
 * <p>The agent pushes its decisions over a Unix socket, so most calls are decided in this process. If the agent is unavailable,
 * calls are allowed. The library uses one daemon thread, and Spring's HTTP interceptor uses a second one. Listeners and
 * {@code acquireAsync} start more threads while they need them.
 */
package breakerd;
