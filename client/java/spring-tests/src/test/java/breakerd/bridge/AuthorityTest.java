package breakerd.bridge;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Service;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.github.resilience4j.circuitbreaker.CallNotPermittedException;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.reactor.circuitbreaker.operator.CircuitBreakerOperator;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import org.awaitility.Awaitility;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import reactor.core.publisher.Mono;

/** Who decides, and which state is shown, with a real agent. */
@Tag("system")
class AuthorityTest {
  /** Each check starts a process. */
  private static final Duration STATUS_INTERVAL = Duration.ofMillis(250);
  private static final CircuitBreakerConfig STRICT = CircuitBreakerConfig.custom().slidingWindowSize(4)
      .permittedNumberOfCallsInHalfOpenState(3).waitDurationInOpenState(Duration.ofHours(1)).build();

  private AgentProcess agent;
  private BreakerClient client;
  private Bridge bridge;
  private CircuitBreakerRegistry registry;

  @BeforeEach
  void start(@TempDir Path directory) throws IOException {
    Awaitility.setDefaultPollInterval(Duration.ofMillis(20));
    Awaitility.setDefaultTimeout(DEADLINE);
    agent = new AgentProcess(directory, """
        services:
          listed: {circuit_breaker: {failure_threshold: 7, recovery_timeout: 1h}}
          watched: {circuit_breaker: {failure_threshold: 2, enforce: 0%, recovery_timeout: 1h}}
          partial: {circuit_breaker: {enforce: 10%}}
          limited: {circuit_breaker: {failure_threshold: 1, max_concurrent: 1, recovery_timeout: 1h}}
          imported: {circuit_breaker: {failure_threshold: 4, recovery_timeout: 1h}}
          probed: {circuit_breaker: {failure_threshold: 1, recovery_timeout: 10ms, half_open: {permits: 8}, ramp: off}}
        """);
    agent.start();
    client = connect();
    bridge = new Bridge(client, new Services(client, Map.of("mapped", new String[] {"alias"}), "cart"));
    registry = BridgedRegistry.of(CircuitBreakerRegistry.of(STRICT), bridge);
  }

  @AfterEach
  void stop() throws InterruptedException {
    bridge.close();
    client.close();
    agent.kill();
  }

  @ParameterizedTest
  @ValueSource(strings = {"unlisted", "watched"})
  void tripsTransitionsAndResetsAreAsWithoutTheBridge(String name) {
    assertThat(history(registry.circuitBreaker(name))).isEqualTo(history(CircuitBreaker.of(name, STRICT)))
        .contains(State.OPEN, State.HALF_OPEN);
  }

  private List<Object> history(CircuitBreaker breaker) {
    List<Object> seen = new ArrayList<>();
    breaker.getEventPublisher().onEvent(event -> seen.add(event.getEventType()));
    List<Runnable> steps = List.of(
        () -> fail(breaker, 6), breaker::transitionToClosedState, () -> succeed(breaker, 1),
        breaker::transitionToOpenState, () -> succeed(breaker, 1), breaker::transitionToHalfOpenState, () -> succeed(breaker, 3),
        () -> fail(breaker, 3), breaker::reset, () -> fail(breaker, 3), () -> succeed(breaker, 2),
        breaker::transitionToHalfOpenState, () -> fail(breaker, 4), breaker::reset, () -> succeed(breaker, 1));
    for (Runnable step : steps) {
      step.run();
      seen.addAll(List.of(breaker.getState(), breaker.getMetrics().getNumberOfFailedCalls(),
          breaker.getMetrics().getNumberOfNotPermittedCalls()));
    }
    return seen;
  }

  @Test
  void agentCountsCallsInShadowMode() {
    assertThat(fail(registry.circuitBreaker("watched"), 9)).isEqualTo(4);
    assertThat(client.service("watched").state()).isEqualTo(breakerd.State.OPEN);
  }

  @Test
  void entryReplacesTheThresholdsAlsoAfterAReload() throws Exception {
    assertThat(fail(registry.circuitBreaker("listed"), 9)).isEqualTo(7);
    CircuitBreaker later = registry.circuitBreaker("later");
    assertThat(fail(later, 9)).isEqualTo(4);
    List<State> states = states(later);
    agent.reload("services: {later: {circuit_breaker: {failure_threshold: 50}}}");
    await().until(() -> states.equals(List.of(State.HALF_OPEN, State.CLOSED)));
    assertThat(fail(registry.circuitBreaker("later"), 9)).isEqualTo(9);
  }

  @Test
  void thresholdsMayChangeAtRunTime() {
    assertThat(fail(registry.circuitBreaker("pay"), 3)).isEqualTo(3);
    registry.replace("pay", CircuitBreaker.of("pay", CircuitBreakerConfig.from(STRICT).slidingWindowSize(2).build()));
    assertThat(fail(registry.circuitBreaker("pay"), 9)).isEqualTo(2);
  }

  @Test
  void failedTrialsDoNotOpenTheAgentsBreaker() {
    CircuitBreaker pay =
        registry.circuitBreaker("pay", CircuitBreakerConfig.from(STRICT).waitDurationInOpenState(Duration.ofMillis(1)).build());
    for (int failure = 0; failure < 13; failure++) {
      await().until(() -> fail(pay, 1) == 1);
    }
    assertThat(client.service("pay").state()).isEqualTo(breakerd.State.CLOSED);
    await().until(() -> succeed(pay, 1) == 1 && pay.getState() == State.CLOSED);
  }

  @Test
  @StoppedClock
  void failedProbesDoNotOpenTheApplicationsBreaker() {
    CircuitBreaker pay = registry.circuitBreaker("pay", CircuitBreakerConfig.from(STRICT).slidingWindowSize(12).build());
    List<State> states = states(pay);
    for (int failure = 0; failure < 12; failure++) {
      awaitInSteps(() -> fail(pay, 1) == 1);
    }
    assertThat(states).containsExactly(State.OPEN);
    assertThat(pay.getMetrics().getNumberOfFailedCalls()).isEqualTo(10);
    awaitInSteps(() -> succeed(pay, 1) == 1 && pay.getMetrics().getNumberOfFailedCalls() == 0);
    assertThat(pay.getState()).isIn(State.HALF_OPEN, State.CLOSED);
  }

  @Test
  void operatorOverridesAnOpenBreaker() throws Exception {
    CircuitBreaker pay = registry.circuitBreaker("pay");
    fail(pay, 4);
    agent.control("disable", "pay");
    await().until(() -> pay.getState() == State.DISABLED);
    assertThat(fail(pay, 9)).isEqualTo(9);
  }

  @Test
  void closingSaysThatTheAgentStillRejects() throws Exception {
    CircuitBreaker pay = registry.circuitBreaker("pay");
    agent.control("force-open", "pay");
    await().until(() -> pay.getState() == State.FORCED_OPEN);
    List<String> log = new CopyOnWriteArrayList<>();
    Logger logger = Logger.getLogger("breakerd");
    logger.setLevel(Level.WARNING);
    logger.setFilter(record -> !log.add(record.getLevel() + " " + record.getMessage()));
    try {
      pay.reset();
    } finally {
      logger.setFilter(null);
      logger.setLevel(null);
    }
    assertThat(log).singleElement().asString().startsWith("WARNING").contains("is FORCED_OPEN", "still rejects calls to \"pay\"");
    assertThat(pay.getState()).isEqualTo(State.FORCED_OPEN);
    assertThat(succeed(pay, 1)).isZero();
  }

  @ParameterizedTest
  @ValueSource(strings = {"unlisted", "imported"})
  @StoppedClock
  void eachCloseStartsAfresh(String name) {
    CircuitBreaker pay = registry.circuitBreaker(name);
    for (int round = 0; round < 3; round++) {
      pay.transitionToClosedState();
      assertThat(fail(pay, 3)).isEqualTo(3);
      pay.reset();
      assertThat(fail(pay, 3)).isEqualTo(3);
      assertThat(pay.getState()).isEqualTo(State.CLOSED);
      assertThat(fail(pay, 3)).isOne();
      assertThat(pay.getState()).isEqualTo(State.OPEN);
      pay.transitionToClosedState();
      pay.transitionToOpenState();
      pay.transitionToHalfOpenState();
      assertThat(succeed(pay, 3)).isEqualTo(3);
      assertThat(pay.getState()).isEqualTo(State.CLOSED);
    }
  }

  @Test
  void closingLiftsOnlyTheCurrentTripAndNoLimit() throws Exception {
    CircuitBreaker pay = registry.circuitBreaker("limited");
    Service sameHost = client.service("limited");
    sameHost.acquire().report(Outcome.TIMEOUT);
    client.flush();
    pay.reset();
    assertThat(List.of(pay.tryAcquirePermission(), pay.tryAcquirePermission())).containsExactly(true, false);
    pay.releasePermission();
    assertThat(sameHost.state()).isEqualTo(breakerd.State.OPEN);
    agent.control("force-close", "limited");
    await().until(() -> sameHost.state() == breakerd.State.CLOSED && pay.getState() == State.CLOSED);
    sameHost.acquire().report(Outcome.TIMEOUT);
    await().until(() -> pay.getState() == State.OPEN);
  }

  @Test
  void requestThatNeedsMoreTrialCallsThanPermittedRecovers() {
    CircuitBreaker pay =
        registry.circuitBreaker("pay", CircuitBreakerConfig.from(STRICT).waitDurationInOpenState(Duration.ofMillis(1)).build());
    fail(pay, 4);
    Mono<Long> call = Mono.delay(Duration.ofMillis(100)).transformDeferred(CircuitBreakerOperator.of(pay));
    await().ignoreExceptions().until(() -> Mono.zip(call, call, call, call).block() != null && pay.getState() == State.CLOSED);
  }

  @Test
  void agentShowsTheApplicationsTrip() {
    fail(registry.circuitBreaker("pay"), 9);
    await().pollInterval(STATUS_INTERVAL).untilAsserted(() -> assertThat(agent.control("status", "--format=json"))
        .contains("application_breaker"));
    assertThat(client.service("pay").execute(() -> "ok")).isEqualTo("ok");
  }

  @ParameterizedTest
  @ValueSource(ints = {4, 10})
  @StoppedClock
  void defaultWaitEndsEarlyOnlyAtFullEnforcement(int window) {
    CircuitBreakerConfig config = CircuitBreakerConfig.custom().slidingWindowSize(window).build();
    CircuitBreaker pay = registry.circuitBreaker("pay", config);
    List<CircuitBreaker> waiting = List.of(registry.circuitBreaker("partial", config), registry.circuitBreaker("patient"),
        registry.circuitBreaker("forced", config));
    waiting.forEach(breaker -> fail(breaker, window));
    registry.circuitBreaker("forced").transitionToOpenState();
    fail(pay, window);
    assertThat(pay.getState()).isEqualTo(State.OPEN);
    awaitInSteps(() -> {
      assertThat(waiting).allMatch(breaker -> succeed(breaker, 1) == 0);
      return succeed(pay, 5) == 5;
    });
  }

  @Test
  void consumerThatPausesOnOpenLosesNoMessageAndResumes() {
    CircuitBreaker sink = registry.circuitBreaker("probed",
        CircuitBreakerConfig.from(STRICT).waitDurationInOpenState(Duration.ofMillis(300)).build());
    List<State> states = states(sink);
    for (int probes = 0; probes < 3; probes++) {
      assertThat(fail(sink, 1)).isOne();
      int transitions = 2 * probes + 2;
      await().until(() -> states.size() == transitions);
    }
    assertThat(succeed(sink, 9)).isEqualTo(9);
    await().untilAsserted(() -> assertThat(states)
        .containsExactly(State.OPEN, State.HALF_OPEN, State.OPEN, State.HALF_OPEN, State.OPEN, State.HALF_OPEN, State.CLOSED));
  }

  @Test
  void breakerThatIsClosedElsewherePassesThroughHalfOpen() throws Exception {
    CircuitBreaker sink = registry.circuitBreaker("listed");
    List<State> states = states(sink);
    fail(sink, 7);
    await().until(() -> states.equals(List.of(State.OPEN)));
    agent.control("force-close", "listed");
    await().untilAsserted(() -> assertThat(states).containsExactly(State.OPEN, State.HALF_OPEN, State.CLOSED));
  }

  @Test
  void pausedConsumerResumesIfTheAgentDies() throws InterruptedException {
    CircuitBreaker sink = registry.circuitBreaker("listed");
    List<State> states = states(sink);
    fail(sink, 7);
    await().until(() -> states.equals(List.of(State.OPEN)));
    agent.kill();
    await().until(() -> states.equals(List.of(State.OPEN, State.HALF_OPEN)));
  }

  @Test
  void nameOfTwoApplicationsRaisesANoticeUnlessItIsMapped() throws Exception {
    try (BreakerClient other = connect()) {
      Services tax = new Services(other, Map.of("mapped", new String[] {"alias"}), "tax");
      for (String name : List.of("alias", "default")) {
        succeed(registry.circuitBreaker(name), 1);
        tax.of(name).execute(() -> "ok");
      }
      await().pollInterval(STATUS_INTERVAL).untilAsserted(() -> assertThat(agent.control("status", "--format=json"))
          .containsOnlyOnce("name_collision").containsPattern("cart.*tax"));
    }
  }

  /** Advances the stopped clock before each check, so that the library sees steady traffic. */
  private static void awaitInSteps(BooleanSupplier condition) {
    await().until(() -> {
      VirtualClock.advance(Duration.ofMillis(100));
      return condition.getAsBoolean();
    });
  }

  private BreakerClient connect() {
    BreakerClient connecting = BreakerClient.create(new BreakerClient.Options(agent.socket, DEADLINE, "", "shop"));
    await().until(connecting::isAgentAvailable);
    return connecting;
  }

  private static List<State> states(CircuitBreaker breaker) {
    List<State> states = new CopyOnWriteArrayList<>();
    breaker.getEventPublisher().onStateTransition(event -> states.add(event.getStateTransition().getToState()));
    return states;
  }

  private long fail(CircuitBreaker breaker, int calls) {
    return arrivals(breaker, calls, () -> {
      throw new IllegalStateException();
    });
  }

  private long succeed(CircuitBreaker breaker, int calls) {
    return arrivals(breaker, calls, () -> {});
  }

  /** Returns how many calls have reached the service. The agent has counted each before the next one starts. */
  private long arrivals(CircuitBreaker breaker, int calls, Runnable service) {
    return IntStream.range(0, calls).filter(call -> {
      try {
        breaker.executeRunnable(service);
        return true;
      } catch (CallNotPermittedException | IllegalStateException error) {
        return error instanceof IllegalStateException;
      } finally {
        client.flush();
      }
    }).count();
  }
}
