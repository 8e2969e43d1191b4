package breakerd.bridge;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig.TransitionCheckResult;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.micrometer.tagged.TaggedCircuitBreakerMetrics;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

@StoppedClock
class BreakerTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Services services = new Services(fake, Map.of(), "shop");
  private final Bridge bridge = new Bridge(fake, services);
  private final CircuitBreakerRegistry registry = BridgedRegistry.of(CircuitBreakerRegistry.ofDefaults(), bridge);
  private final CircuitBreaker pay = registry.circuitBreaker("pay");

  @AfterEach
  void close() {
    bridge.close();
  }

  @Test
  void manualTransitionsAreAsWithoutTheBridge() {
    List<Consumer<CircuitBreaker>> steps = List.of(CircuitBreaker::reset, CircuitBreaker::transitionToClosedState,
        CircuitBreaker::transitionToOpenState, CircuitBreaker::transitionToHalfOpenState,
        CircuitBreaker::transitionToForcedOpenState, CircuitBreaker::transitionToDisabledState,
        CircuitBreaker::transitionToMetricsOnlyState, breaker -> breaker.executeRunnable(() -> {}));
    Function<CircuitBreaker, List<Object>> trace = breaker -> {
      List<Object> seen = new ArrayList<>();
      breaker.getEventPublisher().onStateTransition(event -> seen.add(event.getStateTransition()))
          .onEvent(event -> seen.add(event.getEventType()));
      new Random(1).ints(2000, 0, steps.size()).forEach(step ->
          seen.add(catchThrowable(() -> steps.get(step).accept(breaker)) + " " + breaker.getState()));
      return seen;
    };
    assertThat(trace.apply(pay)).isEqualTo(trace.apply(CircuitBreaker.ofDefaults("pay")));
  }

  @Test
  void closingReturnsTheBreakerToTheAgent() {
    fake.openBreaker("pay");
    pay.transitionToDisabledState();
    assertThat(pay.executeSupplier(() -> "ok")).isEqualTo("ok");
    pay.reset();
    assertThat(pay.getState()).isEqualTo(State.OPEN);
    assertThat(pay.tryAcquirePermission()).isFalse();
  }

  @Test
  void resultMayOpenTheBreaker() {
    CircuitBreaker quota = registry.circuitBreaker("quota", CircuitBreakerConfig.custom()
        .transitionOnResult(result -> TransitionCheckResult.transitionToOpenAndWaitFor(Duration.ofHours(1))).build());
    quota.executeSupplier(() -> "spent");
    assertThat(quota.tryAcquirePermission()).isFalse();
  }

  @Test
  void nestedGuardsCountOnceAndInnerRejectionsNever() throws Throwable {
    pay.executeCheckedSupplier(() -> pay.executeCheckedSupplier(() -> fake.service("pay").execute(() -> "ok")));
    fake.openBreaker("db");
    assertThatThrownBy(() -> pay.executeRunnable(registry.circuitBreaker("db")::acquirePermission))
        .isInstanceOf(CallNotPermittedException.class);
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.SUCCESS);
  }

  @Test
  void errorReturnsThePermitAndUnpermittedOutcomeCounts() {
    assertThatThrownBy(() -> pay.executeCheckedSupplier(() -> {
      throw new StackOverflowError();
    })).isInstanceOf(StackOverflowError.class);
    pay.onError(1, TimeUnit.SECONDS, new IOException());
    assertThat(fake.outcomes("pay")).extracting(Outcome::result).containsExactly(Result.IGNORED, Result.FAILURE);
  }

  @Test
  void everyNameBecomesAValidService() {
    assertThat(Stream.of("Stock#count(URI)", "a/b", "GET /users/*", "http://a", "a/b/c/d/e", "a\u200bb", "", "x".repeat(200))
        .map(name -> services.of(name).name()))
        .containsExactly("Stock#count(URI)", "a/b", "GET__users__", "http:__a", "a_b_c_d_e", "a_b", "_", "x".repeat(200));
    String full = "\ud83d\ude00".repeat(50);
    assertThat(services.of(full + "a").name()).isNotEqualTo(services.of(full + "b").name());
  }

  @Test
  void gaugesOfAnApplicationsOwnRegistryFollowTheAgent() {
    CircuitBreakerRegistry own = CircuitBreakerRegistry.ofDefaults();
    MeterRegistry meters = new SimpleMeterRegistry();
    TaggedCircuitBreakerMetrics.ofCircuitBreakerRegistry(own).bindTo(meters);
    own.circuitBreaker("early");
    BridgedRegistry.of(own, bridge).circuitBreaker("late");
    fake.openBreaker("early");
    fake.openBreaker("late");
    assertThat(meters.get("resilience4j.circuitbreaker.state").tags("state", "open").gauges())
        .extracting(Gauge::value).containsExactly(1.0, 1.0);
  }

  @Test
  void registryEventsCarryTheBridgedBreakers() {
    List<CircuitBreaker> seen = new ArrayList<>();
    registry.getEventPublisher().onEntryAdded(event -> seen.add(event.getAddedEntry()))
        .onEntryReplaced(event -> seen.add(event.getNewEntry())).onEntryRemoved(event -> seen.add(event.getRemovedEntry()));
    CircuitBreaker first = registry.circuitBreaker("db");
    assertThat(registry.replace("db", CircuitBreaker.ofDefaults("db"))).containsSame(first);
    CircuitBreaker second = registry.find("db").orElseThrow();
    assertThat(registry.remove("db")).containsSame(second);
    assertThat(seen).containsExactly(first, second, second).hasOnlyElementsOfType(BridgedBreaker.class);
  }

  @Test
  void burstOnAnEventLoopStartsOneProbeBeforeItsAnswer() {
    SparePermits spares = new SparePermits();
    fake.openBreaker("pay");
    spares.exchange(Ticket.request(fake.service("pay")), breakerd.State.OPEN);
    // The rejection expires after a second.
    VirtualClock.advance(Duration.ofSeconds(1));
    assertThat(Stream.generate(() -> spares.exchange(new Ticket(new CompletableFuture<>()), breakerd.State.HALF_OPEN)).limit(3))
        .extracting(ticket -> ticket.rejection().isPresent()).containsExactly(false, true, true);
  }

  @Test
  void outcomesFindTheirTicketsInAnyOrder() {
    OpenCalls calls = new OpenCalls();
    List<Ticket> tickets = Stream.generate(() -> Ticket.request(fake.service("pay"))).limit(4).toList();
    IntStream.range(0, 4).forEach(call -> calls.add(tickets.get(call), OpenCalls.Ending.ANY_THREAD, 100 * call));
    IntStream.of(2, 0, 3, 1).forEach(call -> assertThat(calls.take(990 - 100 * call, 1000)).containsSame(tickets.get(call)));
    assertThat(calls.take(1, 1000)).isEmpty();
  }

  @Test
  void concurrentCancellationsCountOnlyWhileNoCallEnds() {
    OpenCalls calls = new OpenCalls();
    IntStream.range(0, 4).forEach(call -> calls.add(Ticket.request(fake.service("pay")), OpenCalls.Ending.ANY_THREAD, call));
    calls.cancel(100);
    calls.take(200, 200);
    calls.cancel(300);
    assertThat(fake.outcomes("pay")).containsExactly(Outcome.ABANDONED);
  }

  @Test
  void forgottenCallsAreLimitedInNumberAndAge() {
    OpenCalls calls = new OpenCalls();
    calls.add(Ticket.request(fake.service("pay")), OpenCalls.Ending.ANY_THREAD, 0);
    IntStream.range(1, OpenCalls.CALLS_MAX).forEach(call -> calls.add(Ticket.NONE, OpenCalls.Ending.ANY_THREAD, call));
    calls.expire(100_000);
    assertThat(calls.take(100_000, 100_000)).containsSame(Ticket.NONE);
    calls.expire(TimeUnit.MINUTES.toNanos(3));
    assertThat(calls.take(0, 0)).isEmpty();
  }
}
