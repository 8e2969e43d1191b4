package breakerd;

import breakerd.Protocol.Rejection;
import breakerd.Protocol.Terms;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/** A test double: a client without an agent, whose breakers the test controls. Every change applies to the next call. */
public final class FakeBreakerClient extends BreakerClient {
  private final FakeAgent fake = (FakeAgent) agent;

  /** Creates a fake whose breakers are all closed. */
  public FakeBreakerClient() {
    super(new FakeAgent());
  }

  /** Throws {@link IllegalArgumentException} for a name that the agent would not guard. */
  @Override
  public Service service(String name) {
    return super.service(ServiceNames.require(name));
  }

  /** Rejects all calls to a service and its instances, with a {@code retryAfter} of 30 seconds. */
  public void openBreaker(String service) {
    fake.breaker(service).isOpen = true;
  }

  /** Allows the calls to a service again. */
  public void closeBreaker(String service) {
    fake.breaker(service).failures.set(0);
    fake.breaker(service).isOpen = false;
  }

  /** Opens a service's breaker after this many failures or timeouts in a row. */
  public void openAfter(String service, int failures) {
    fake.breaker(service).threshold = failures;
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
    fake.breakers.clear();
  }

  private static final class FakeAgent implements Agent {
    private final Map<String, FakeBreaker> breakers = new ConcurrentHashMap<>();

    FakeBreaker breaker(String service) {
      return breakers.computeIfAbsent(service, FakeBreaker::new);
    }

    @Override
    public Grant acquire(Service service, long sampled) {
      for (FakeBreaker breaker : breakers.values()) {
        if (breaker.isOpen && Permit.isBelow(service.name, breaker.name)) {
          breaker(service.name).rejections.incrementAndGet();
          Duration wait = Duration.ofSeconds(30);
          throw new RejectedException(new Rejection(breaker.name, "open", "test", "own", wait, "opened by the test"), 0);
        }
      }
      return new Grant(breaker(service.name), Terms.unguarded(0), System.nanoTime(), 0);
    }

    @Override
    public void fellBack(String service, boolean answered) {}

    @Override
    public boolean flush() {
      return true;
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
    private volatile boolean isOpen;
    private volatile int threshold;

    FakeBreaker(String name) {
      this.name = ServiceNames.require(name);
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
    public boolean isCurrent(Terms terms) {
      return true;
    }

    @Override
    public synchronized void report(Terms terms, Outcome outcome, long tookNanos) {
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
