package breakerd.bench;

import breakerd.BreakerClient;
import breakerd.Service;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.BenchmarkMode;
import org.openjdk.jmh.annotations.Fork;
import org.openjdk.jmh.annotations.Measurement;
import org.openjdk.jmh.annotations.Mode;
import org.openjdk.jmh.annotations.OutputTimeUnit;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.State;
import org.openjdk.jmh.annotations.TearDown;
import org.openjdk.jmh.annotations.Warmup;

/** A successful call through each breaker. It needs a running agent. */
@State(Scope.Benchmark)
@BenchmarkMode(Mode.AverageTime)
@OutputTimeUnit(TimeUnit.NANOSECONDS)
@Warmup(iterations = 3, time = 1)
@Measurement(iterations = 5, time = 1)
@Fork(1)
public class Calls {
  private final BreakerClient client = BreakerClient.create();
  private final Service service = client.service("bench");
  private final CircuitBreaker rival = CircuitBreaker.ofDefaults("bench");
  private final Callable<String> call = () -> "answer";

  @Benchmark
  public String breakerd() throws Exception {
    return service.call(call);
  }

  @Benchmark
  public String resilience4j() throws Exception {
    return rival.executeCallable(call);
  }

  /** Calls that the agent did not see would be too cheap. */
  @TearDown
  public void check() {
    if (!client.flush() || !client.counters().equals(new BreakerClient.Counters(0, 0))) {
      throw new IllegalStateException("the agent did not count every call: " + client.counters());
    }
  }
}
