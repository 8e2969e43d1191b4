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

/** A connection to the host's agent. Share one between all threads. It needs no running agent. */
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

  /** Creates a client whose local breakers decide calls while no agent answers. With null, those calls are allowed. */
  public static BreakerClient create(Options options, LocalBreaker localBreaker) {
    return create(options, localBreaker, 0);
  }

  /**
   * Creates a client that keeps slow services from taking the application's last workers.
   *
   * @param workers the requests that the program serves at once, such as its threads, up to 1,000,000. Zero selects
   *     {@code $BREAKERD_WORKERS}. A pool of connections belongs in {@link Service#withPool}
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
   * Takes the number of workers from the running server of a Spring Boot application context, unless it is explicit. The starter
   * and the bridge call this for each client that is a bean. For Tomcat, it is the {@code maxThreads} of the first connector or
   * of its executor. For Jetty, it is the maximum of threads, less those of acceptors and selectors. A reactive application
   * has 10,000. Calls count for at most the busy workers of Jetty, or of a Tomcat with one connector, so background work takes
   * no idle one.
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
   * Tells the agent that others call this process by this name, so that it can find the root cause of an outage. It is cheap
   * enough for every request. Invalid names, and those after the first 64, are ignored.
   */
  public void serves(String name) {
    agent.serves(Objects.requireNonNull(name));
  }

  /** Waits until the agent has counted all outcomes, so that they decide the next call. False without an agent. */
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
   * Adds a listener for rejections, and for changes of the services in use. It must be thread-safe, and its exceptions are only
   * logged. It follows a closed service for an hour after its last use. If {@link Service#acquireAsync} has to ask the agent, its
   * rejection arrives on a thread of the library, outside the caller's span.
   */
  public Registration listen(Consumer<? super BreakerEvent> listener) {
    return agent.listeners().add(Objects.requireNonNull(listener));
  }

  /** Returns the client's counters. */
  public Counters counters() {
    return agent.counters();
  }

  /**
   * Rejects the calls that use their {@linkplain Service#withWait wait}, sends the remaining outcomes and disconnects. Other
   * calls continue as without an agent. A program that simply exits does not need this.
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

    /** Returns the default settings. */
    public static Options defaults() {
      return new Options(null, null, null);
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
