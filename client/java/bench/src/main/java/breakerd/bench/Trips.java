package breakerd.bench;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.RejectedException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.BenchmarkMode;
import org.openjdk.jmh.annotations.Fork;
import org.openjdk.jmh.annotations.Level;
import org.openjdk.jmh.annotations.Measurement;
import org.openjdk.jmh.annotations.Mode;
import org.openjdk.jmh.annotations.OutputTimeUnit;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;
import org.openjdk.jmh.annotations.Warmup;

/** The time from the failure that trips a breaker until another client rejects a call. It needs the default policy. */
@State(Scope.Benchmark)
@BenchmarkMode(Mode.SingleShotTime)
@OutputTimeUnit(TimeUnit.MILLISECONDS)
@Warmup(iterations = 20)
@Measurement(iterations = 200)
@Fork(1)
public class Trips {
  private final BreakerClient failing = BreakerClient.create();
  private final BreakerClient watching = BreakerClient.create();
  private String name;

  /** Brings a new service to one failure short of a trip. */
  @Setup(Level.Iteration)
  public void prepare() {
    name = "trip-" + System.nanoTime();
    watching.service(name).acquire().report(Outcome.CANCELLED);
    for (int made = 0; made < 9; made++) {
      failing.service(name).acquire().report(Outcome.TIMEOUT);
    }
    if (!failing.flush() || !watching.flush()) {
      throw new IllegalStateException("the agent is unavailable");
    }
  }

  /** Trips the breaker, and waits for the rejection. */
  @Benchmark
  public RejectedException trip() {
    failing.service(name).acquire().report(Outcome.TIMEOUT);
    try {
      while (true) {
        watching.service(name).acquire().report(Outcome.CANCELLED);
        LockSupport.parkNanos(50_000);
      }
    } catch (RejectedException rejected) {
      return rejected;
    }
  }
}
