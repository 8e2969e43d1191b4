package breakerd;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Objects;

/** A connection to the host's agent. Share one between all threads. It needs no running agent. */
public class BreakerClient implements AutoCloseable {
  final Agent agent;

  BreakerClient(Agent agent) {
    this.agent = agent;
  }

  /** Creates a client with the default options. It connects in the background. */
  public static BreakerClient create() {
    return create(new Options(null, null, null));
  }

  /** Creates a client. It connects in the background. */
  public static BreakerClient create(Options options) {
    return new BreakerClient(Link.start(options));
  }

  /**
   * Returns the service with this name, such as {@code payments} or {@code payments/10.0.0.5:8080}. Calls to a service
   * with an invalid name are allowed, and the client logs the reason.
   */
  public Service service(String name) {
    return new Service(agent, Protocol.text(name, 256));
  }

  /** Waits until the agent has counted all outcomes, so that they decide the next call. False without an agent. */
  public boolean flush() {
    return agent.flush();
  }

  /** Returns the client's counters. */
  public Counters counters() {
    return agent.counters();
  }

  /** Sends the remaining outcomes and disconnects. A program that simply exits does not need this. */
  @Override
  public void close() {
    agent.close();
  }

  /**
   * The settings of a client. Null selects the default.
   *
   * @param socket the agent's socket; by default {@code $BREAKERD_SOCKET}, or else the standard locations
   * @param deadline how long the agent may be silent while a call waits for its answer; by default 250 ms
   * @param serviceName the name under which others call this process; by default {@code $OTEL_SERVICE_NAME}
   * @param namespace separates this client's services from those of the same name elsewhere; by default
   *     {@code $BREAKERD_NAMESPACE}. An empty one is none. With an invalid one, the client logs the reason and allows all calls
   */
  public record Options(Path socket, Duration deadline, String serviceName, String namespace) {
    /** Uses the default namespace. */
    public Options(Path socket, Duration deadline, String serviceName) {
      this(socket, deadline, serviceName, null);
    }

    /** Applies the defaults. */
    public Options {
      String named = System.getenv().getOrDefault("BREAKERD_SOCKET", "");
      socket = socket != null || named.isEmpty() ? socket : Path.of(named);
      deadline = Objects.requireNonNullElse(deadline, Duration.ofMillis(250));
      serviceName = Objects.requireNonNullElse(serviceName, System.getenv().getOrDefault("OTEL_SERVICE_NAME", ""));
      namespace = Objects.requireNonNullElse(namespace, System.getenv().getOrDefault("BREAKERD_NAMESPACE", ""));
      if (deadline.isNegative() || deadline.isZero() || deadline.compareTo(Duration.ofHours(1)) > 0) {
        throw new IllegalArgumentException("the deadline must be above 0 and at most an hour, not " + deadline);
      }
    }
  }

  /**
   * The totals of what went wrong between a client and its agent.
   *
   * @param unguarded calls that were allowed without a decision of the agent
   * @param outcomesLost calls whose outcome was discarded, because it could not be sent in time
   */
  public record Counters(long unguarded, long outcomesLost) {}
}
