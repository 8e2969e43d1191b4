package breakerd;

import breakerd.internal.base.Wire;
import breakerd.internal.http.CoreAccess;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Server;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * A connection to the host's agent. Share one client between all threads. A client can be created and used while no agent is
 * running.
 */
public class BreakerClient implements AutoCloseable {
  static {
    CoreAccess.install(new HttpAccess());
  }

  final Agent agent;

  private final long maxWaitNanos;

  BreakerClient(Agent agent) {
    this(agent, 0);
  }

  private BreakerClient(Agent agent, long maxWaitNanos) {
    this.agent = agent;
    this.maxWaitNanos = maxWaitNanos;
  }

  /** Creates a client with the default options. It connects in the background. */
  public static BreakerClient create() {
    return create(Options.defaults());
  }

  /** Creates a client. It connects in the background. */
  public static BreakerClient create(Options options) {
    return create(options, null);
  }

  /**
   * Creates a client with in-process breakers, which decide calls while no agent answers. If {@code localBreaker} is null,
   * those calls are allowed.
   */
  public static BreakerClient create(Options options, LocalBreaker localBreaker) {
    return create(options, localBreaker, 0);
  }

  /**
   * Creates a client that keeps slow services from taking the application's last workers.
   *
   * <p>Unless the number of workers is set, asynchronous calls and calls on virtual threads share a pool of 10,000 workers.
   * Clients with the same number of workers share their count of calls.
   *
   * @param workers the number of requests that the program serves at once, such as its number of threads, up to 1,000,000. Zero
   *     selects {@code $BREAKERD_WORKERS}. State the size of a connection pool with {@link Service#withPool} instead
   */
  public static BreakerClient create(Options options, LocalBreaker localBreaker, int workers) {
    return new BreakerClient(Link.start(options, new Tallies(localBreaker, PoolSize.ofOption(workers))));
  }

  /**
   * Returns a client whose services have this {@linkplain Service#withWait wait}. It shares the connection and all state with
   * this one, so closing either closes both.
   */
  public BreakerClient withWait(Duration wait) {
    return new BreakerClient(agent, Waiter.nanosOf(wait));
  }

  /**
   * Detects the number of workers from the running web server of a Spring Boot application context, unless that number was set
   * explicitly. The starter and the bridge call this method for each client that is a bean.
   *
   * <p>For Tomcat, the number is the {@code maxThreads} of the first connector or of its executor. For Jetty, it is the maximum
   * number of threads, less the acceptor and selector threads. A reactive application has 10,000 workers.
   *
   * <p>With Jetty, or a Tomcat with one connector, calls never count as more workers than the server has busy threads. Calls
   * from background threads therefore do not make idle workers count as occupied.
   */
  public void detectWorkers(Object applicationContext) {
    agent.useServer(Server.ofApplication(applicationContext));
  }

  /**
   * Returns the service with this name, such as {@code payments} or {@code payments/10.0.0.5:8080}. Calls to a service
   * with an invalid name are allowed, and the client logs the reason.
   */
  public Service service(String name) {
    return new Service(agent, Wire.text(name, 256), maxWaitNanos);
  }

  /**
   * Tells the agent that others call this process by this name, so that it can find the root cause of an outage. This method is
   * cheap enough to call for every request. Invalid names, and those after the first 64, are ignored.
   */
  public void serves(String name) {
    agent.serves(Objects.requireNonNull(name));
  }

  /**
   * Waits until the agent has counted all reported outcomes, so that its next decision reflects them. Returns false if the
   * agent is unavailable.
   */
  public boolean flush() {
    return agent.flush();
  }

  /** Returns whether the agent answers. It never blocks, so it is false until a new client has connected. */
  public boolean isAgentAvailable() {
    return agent.isAvailable();
  }

  /** Returns the {@linkplain Service#knownState known states} of the services in use, by name. */
  public Map<String, State> states() {
    return agent.states();
  }

  /**
   * Adds a listener for rejections, and for state changes of the services in use. The listener must be thread-safe, and its
   * exceptions are only logged.
   *
   * <p>A service whose breaker is closed is watched for an hour after its last use. If {@link Service#acquireAsync} has to ask
   * the agent, the event for its rejection is delivered on a thread of the library, outside the caller's tracing span.
   */
  public Registration listen(Consumer<? super BreakerEvent> listener) {
    return agent.listeners().add(Objects.requireNonNull(listener));
  }

  /** Returns the client's counters. */
  public Counters counters() {
    return agent.counters();
  }

  /**
   * Rejects the calls that are using their {@linkplain Service#withWait wait}, sends the remaining outcomes and disconnects.
   * Other calls continue as they would without an agent. A program that simply exits need not call this method.
   */
  @Override
  public void close() {
    agent.close();
  }

  /** A listener that has been added. */
  public interface Registration extends AutoCloseable {
    /** Removes the listener. */
    @Override
    void close();
  }

  /**
   * The settings of a client. A null value selects the default for that setting.
   *
   * @param socket the agent's socket; by default {@code $BREAKERD_SOCKET}, or else the standard locations
   * @param deadline how long the agent may be silent while a call waits for its answer; by default 250 ms
   * @param serviceName the name under which others call this process; by default {@code $OTEL_SERVICE_NAME}
   * @param namespace separates this client's services from those of the same name elsewhere; by default
   *     {@code $BREAKERD_NAMESPACE}. An empty string means no namespace. If the namespace is invalid, the client logs the
   *     reason and allows all calls
   */
  public record Options(Path socket, Duration deadline, String serviceName, String namespace) {
    /** Creates options with the default namespace. */
    public Options(Path socket, Duration deadline, String serviceName) {
      this(socket, deadline, serviceName, null);
    }

    /** Replaces null values with their defaults, and checks the deadline. */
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

    /** Returns the default settings. */
    public static Options defaults() {
      return new Options(null, null, null);
    }
  }

  /**
   * Counts the calls that were affected by problems between a client and its agent.
   *
   * @param unguarded calls that were allowed without a decision of the agent
   * @param outcomesLost calls whose outcome was discarded, because it could not be sent in time
   */
  public record Counters(long unguarded, long outcomesLost) {}
}
