package breakerd;

import breakerd.Protocol.Rejection;
import breakerd.Protocol.Terms;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.ServiceNames;
import breakerd.internal.cache.FallbackStore;
import breakerd.internal.call.ClientQueue;
import breakerd.internal.call.Gate;
import breakerd.internal.call.StreamHistory;
import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Weight;
import breakerd.internal.repeat.RetryBudget;
import breakerd.internal.repeat.RetryWatches;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** A test double: a client without an agent, whose breakers the test controls. Every change applies to the next call. */
public final class FakeBreakerClient extends BreakerClient {
  private final FakeAgent fake = (FakeAgent) agent;

  /** Creates a fake whose breakers are all closed. */
  public FakeBreakerClient() {
    super(new FakeAgent());
  }

  /**
   * Returns the service with this name.
   *
   * @throws IllegalArgumentException if the name is invalid, so that the agent would not guard its calls
   */
  @Override
  public Service service(String name) {
    return super.service(ServiceNames.require(name));
  }

  /** Checks the wait and returns this fake, whose calls never wait. */
  @Override
  public FakeBreakerClient withWait(Duration wait) {
    Waiter.nanosOf(wait);
    return this;
  }

  /**
   * Opens a service's breaker. Calls to the service and its endpoints are then rejected with a {@code retryAfter} of 30
   * seconds, even those made through {@link Service#lifted}.
   */
  public void openBreaker(String service) {
    fake.breaker(service).isOpen = true;
    fake.announce();
  }

  /** Allows the calls to a service again. */
  public void closeBreaker(String service) {
    fake.breaker(service).failures.set(0);
    fake.breaker(service).isOpen = false;
    fake.announce();
  }

  /** Opens a service's breaker after this many failures or timeouts in a row. */
  public void openAfter(String service, int failures) {
    fake.breaker(service).threshold = failures;
  }

  /** Gives a service the fallback strategy {@code cached_response}. */
  public void cacheResponses(String service, Duration maxAge) {
    long nanos = TimeUnit.NANOSECONDS.convert(maxAge);
    fake.breaker(service).fallback.follow(new FallbackStore.Rule("cached_response", nanos, 0, 0, "", List.of()));
  }

  /** Gives a service the fallback strategy {@code default_value}. */
  public void defaultValue(String service, String json) {
    fake.breaker(service).fallback.follow(new FallbackStore.Rule("default_value", 0, 0, 0, json, List.of()));
  }

  /**
   * Simulates the loss or the return of the agent. While the agent is unavailable, all calls are allowed and all states are
   * unknown.
   */
  public void setAgentAvailable(boolean isAvailable) {
    fake.isAvailable = isAvailable;
    fake.announce();
  }

  /** Returns the outcomes of the calls to a service, in order. */
  public List<Outcome> outcomes(String service) {
    return List.copyOf(fake.breaker(service).outcomes);
  }

  /** Returns how many calls to a service were rejected. */
  public int rejections(String service) {
    return fake.breaker(service).rejections.get();
  }

  /** Forgets all breakers and calls, for tests that share one fake. */
  public void reset() {
    fake.isAvailable = true;
    fake.breakers.values().forEach(breaker -> breaker.isOpen = false);
    fake.announce();
    fake.breakers.clear();
    fake.retryWatches.clear();
  }

  private static final class FakeAgent implements Agent {
    private final Map<String, FakeBreaker> breakers = new ConcurrentHashMap<>();
    private final Listeners listeners = new Listeners(() -> Runnable::run);
    private final RetryWatches retryWatches = new RetryWatches();
    private volatile boolean isAvailable = true;

    FakeBreaker breaker(String service) {
      return breakers.computeIfAbsent(service, name -> new FakeBreaker(name, this));
    }

    State stateOf(String service) {
      return isAvailable ? stateWithAgent(service) : State.UNKNOWN;
    }

    State stateWithAgent(String service) {
      boolean isOpen = breakers.values().stream().anyMatch(breaker -> breaker.isOpen && Permit.isBelow(service, breaker.name));
      return isOpen ? State.OPEN : State.CLOSED;
    }

    synchronized void announce() {
      for (FakeBreaker breaker : breakers.values()) {
        State before = breaker.announced;
        breaker.announced = isAvailable ? stateWithAgent(breaker.name) : before;
        if (breaker.announced != before) {
          listeners.changed(breaker.name, before, breaker.announced);
        }
      }
    }

    @Override
    public Grant acquire(Service service, long sampled, Grant enclosing, HeldSlot loan, RequestHistory request) {
      if (!service.usesBreaker()) {
        return UnreportedCall.grant(breaker(service.name));
      }
      for (FakeBreaker breaker : breakers.values()) {
        if (isAvailable && breaker.isOpen && Permit.isBelow(service.name, breaker.name)) {
          if (service.gate == Gate.HONOURED) {
            return new Grant(breaker(service.name), Terms.waived(0), System.nanoTime(), 0);
          }
          breaker(service.name).rejections.incrementAndGet();
          Duration wait = Duration.ofSeconds(30);
          throw new RejectedException(new Rejection(breaker.name, "open", "test", "own", wait, "opened by the test"), 0);
        }
      }
      return new Grant(breaker(service.name), new Terms(isAvailable ? "test" : "", 0, 0, true, false), System.nanoTime(), 0);
    }

    @Override
    public CompletableFuture<Grant> admitAtOnce(Waiter waiter) {
      Service target = waiter.service.choice.target(waiter.service);
      return CompletableFuture.completedFuture(stateOf(target.name) == State.OPEN ? null : acquire(target, 0, null, null, null));
    }

    @Override
    public Balancer balancer(Service service) {
      return breaker(service.name).balancer;
    }

    @Override
    public Weight weightByBreaker(String endpoint) {
      FakeBreaker breaker = isAvailable ? breakers.get(endpoint) : null;
      if (breaker == null) {
        return Weight.FULL;
      }
      return breaker.isOpen ? Weight.REJECTING : breaker.threshold > 0 ? Weight.GUARDED : Weight.FULL;
    }

    @Override
    public boolean isAvailable() {
      return isAvailable;
    }

    @Override
    public State knownState(Service service) {
      return stateOf(breaker(service.name).name);
    }

    @Override
    public Map<String, State> states() {
      Map<String, State> states = new TreeMap<>();
      breakers.keySet().forEach(name -> states.put(name, stateOf(name)));
      return states;
    }

    @Override
    public Listeners listeners() {
      return listeners;
    }

    @Override
    public boolean spendRetry(Service service) {
      FakeBreaker breaker = breaker(service.name);
      return stateOf(service.name) != State.OPEN && breaker.budget.spend(breaker.outcomes.size());
    }

    @Override
    public boolean spendEarnedRetry(Service service) {
      return stateOf(service.name) == State.CLOSED && retryWatches.watch(service.name).spend(true);
    }

    @Override
    public RetryBudget retryBudget(Service service) {
      return breaker(service.name).budget;
    }

    @Override
    public RetryWatches retryWatches() {
      return retryWatches;
    }

    @Override
    public FallbackStore fallbacks(Service service) {
      return breaker(service.name).fallback;
    }

    @Override
    public void fellBack(String service, Fallback kind, boolean answered) {}

    @Override
    public boolean flush() {
      return isAvailable;
    }

    @Override
    public void close() {}

    @Override
    public Counters counters() {
      return new Counters(0, 0);
    }
  }

  private static final class FakeBreaker implements Grant.Ledger {
    private final String name;
    private final List<Outcome> outcomes = new CopyOnWriteArrayList<>();
    private final AtomicInteger failures = new AtomicInteger();
    private final AtomicInteger rejections = new AtomicInteger();
    private final StreamHistory streams = new StreamHistory();
    private final ClientQueue clientQueue = new ClientQueue();
    private final FallbackStore fallback = new FallbackStore();
    private final RetryBudget budget = new RetryBudget();
    private final FakeAgent agent;
    private final Balancer balancer;
    private State announced;
    private volatile boolean isOpen;
    private volatile int threshold;

    FakeBreaker(String name, FakeAgent agent) {
      this.name = ServiceNames.require(name);
      this.agent = agent;
      balancer = new Balancer(name, new Outbox());
      announced = agent.stateWithAgent(name);
    }

    @Override
    public String name() {
      return name;
    }

    @Override
    public StreamHistory streams() {
      return streams;
    }

    @Override
    public ClientQueue clientQueue() {
      return clientQueue;
    }

    @Override
    public boolean isCurrent(Terms terms) {
      return true;
    }

    @Override
    public void report(Terms terms, Outcome outcome, long tookNanos) {
      record(outcome);
      if (isOpen) {
        agent.announce();
      }
    }

    private synchronized void record(Outcome outcome) {
      switch (outcome.result()) {
        case SUCCESS -> failures.set(0);
        case FAILURE, TIMEOUT -> isOpen |= failures.incrementAndGet() == threshold;
        default -> {}
      }
      if (outcome.result() != Outcome.Result.CANCELLED) {
        outcomes.add(outcome);
      }
    }
  }
}
