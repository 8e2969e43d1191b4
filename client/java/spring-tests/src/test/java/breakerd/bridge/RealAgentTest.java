package breakerd.bridge;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RequestScope;
import breakerd.Service;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreaker.State;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.consumer.EventConsumerRegistry;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.StampedLock;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.assertj.core.util.Throwables;
import org.awaitility.Awaitility;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.context.ConfigurableApplicationContext;
import reactor.blockhound.BlockHound;
import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Runs against a real agent, while BlockHound records every blocking call that the library makes on an event loop. */
@Tag("system")
class RealAgentTest {
  private static final String REJECTED = "CallNotPermittedException";
  private static final Mono<String> OK = Mono.just("ok");
  private static final Mono<String> DOWN = Mono.error(new IllegalStateException());
  private static final List<Throwable> BLOCKED = new CopyOnWriteArrayList<>();
  private static AgentProcess agent;
  private static ConfigurableApplicationContext shop;
  private static BreakerClient client;

  @BeforeAll
  static void start(@TempDir Path directory) throws IOException {
    Awaitility.setDefaultPollInterval(Duration.ofMillis(20));
    Awaitility.setDefaultTimeout(DEADLINE);
    agent = new AgentProcess(directory, """
        services:
          limited/*: {circuit_breaker: {max_concurrent: 1, half_open: {permit_lease: 1h}}}
          listed: {circuit_breaker: {exceptions: [java.io.IOException, resilience4j]}}
          killed: {}
          scoped: {circuit_breaker: {failure_threshold: 1, recovery_timeout: 100ms, success_threshold: 20}}
          fan/*: {circuit_breaker: {failure_threshold: 1, recovery_timeout: 100ms, ramp: off}}
        """ + Arrays.stream(Style.values())
        .map("  recovering-%s: {circuit_breaker: {recovery_timeout: 200ms, ramp: off}}\n"::formatted)
        .collect(Collectors.joining()));
    agent.start();
    shop = Shop.start(null, "breakerd.socket=" + agent.socket, "breakerd.deadline=" + DEADLINE,
        "spring.application.name=shop", "breakerd.namespace=${spring.application.name}",
        "resilience4j.circuitbreaker.configs.fragile.sliding-window-size=2",
        // The bridge must ignore it.
        "breakerd.wait=1h",
        "spring.main.web-application-type=none");
    client = shop.getBean(BreakerClient.class).withWait(Duration.ZERO);
    // A contended lock, as in resilience4j's window, parks a thread without waiting for anything slow.
    BlockHound.install(builder -> builder.allowBlockingCallsInside("java.util.concurrent.locks.ReentrantLock", "lock")
        .blockingMethodCallback(method -> {
          Throwable call = new Throwable(method.toString());
          if (passesThrough(call, "breakerd.")) {
            BLOCKED.add(call);
          }
        }));
  }

  @AfterAll
  static void stop() throws InterruptedException {
    agent.kill();
    shop.close();
  }

  @BeforeEach
  void connect() throws IOException {
    agent.start();
    await().until(client::isAgentAvailable);
    BLOCKED.clear();
  }

  @AfterEach
  void nothingHasBlocked() {
    assertThat(BLOCKED).map(Throwables::getStackTrace).isEmpty();
  }

  @Test
  void requestThatHasBegunFinishesWhileOthersHoldTheProbes() {
    await().until(() -> Style.FACTORY.call(shop, "scoped", DOWN).equals(REJECTED));
    List<Permit> probes = new CopyOnWriteArrayList<>();
    RequestScope request = RequestScope.open();
    try (request) {
      await().pollInSameThread().until(() -> Style.METHOD.call(shop, "scoped", OK).equals("ok"));
      for (Style style : List.of(Style.METHOD, Style.FACTORY, Style.DECORATOR)) {
        // Awaitility's own thread is outside the scope.
        await().until(() -> !client.service("scoped").acquireAsync().thenApply(probes::add).exceptionally(error -> false).join());
        assertThat(style.call(shop, "scoped", OK)).as(style.name()).isEqualTo("ok");
      }
    } finally {
      probes.forEach(probe -> probe.report(Outcome.CANCELLED));
    }
  }

  @ParameterizedTest
  @EnumSource
  @StoppedClock
  void tripsAndRecovers(Style style) {
    String name = "recovering-" + style;
    await().until(() -> style.call(shop, name, DOWN).equals(REJECTED));
    assertThat(breaker(name).getState()).isIn(State.OPEN, State.HALF_OPEN);
    await().until(() -> {
      VirtualClock.advance(Duration.ofMillis(100));
      return style.call(shop, name, OK).equals("ok") && breaker(name).getState() == State.CLOSED;
    });
  }

  @ParameterizedTest
  @EnumSource
  void thresholdsApplyWithoutAnEntry(Style style) {
    String name = "unlisted-" + style;
    assertThat(Stream.generate(() -> style.call(shop, name, DOWN)).limit(10).filter(REJECTED::equals)).hasSize(6);
    assertThat(breaker(name).getState()).isEqualTo(State.OPEN);
  }

  @ParameterizedTest
  @EnumSource
  void resetLiftsATripUntilCallsFailAgain(Style style) {
    String name = "reset-" + style;
    Stream.generate(client.service(name)::acquire).limit(10).forEach(permit -> permit.report(Outcome.TIMEOUT));
    await().until(() -> style.call(shop, name, DOWN).equals(REJECTED));
    breaker(name).reset();
    assertThat(breaker(name).getState()).isEqualTo(State.CLOSED);
    assertThat(Stream.generate(() -> style.call(shop, name, DOWN)).limit(10).filter(REJECTED::equals)).hasSize(6);
    assertThat(breaker(name).getState()).isEqualTo(State.OPEN);
  }

  @ParameterizedTest
  @EnumSource(names = {"MONO", "OPERATOR"})
  void requestOfFourParallelCallsRecovers(Style style) {
    String name = "fan/" + style;
    await().until(() -> style.call(shop, name, DOWN).equals(REJECTED));
    Mono<String> call = style.guard(shop, name, OK.delayElement(Duration.ofMillis(30)));
    await().pollInterval(Duration.ofMillis(200)).ignoreExceptions()
        .until(() -> Mono.zip(call, call, call, call).block() != null && breaker(name).getState() == State.CLOSED);
  }

  @Test
  void contentionForResilience4jsEventBufferIsNotBlocking() {
    Mono<String> call = Style.OPERATOR.guard(shop, "contended", OK);
    Object buffer = shop.getBean("eventConsumerRegistry", EventConsumerRegistry.class).getEventConsumer("contended");
    var lock = (StampedLock) new DirectFieldAccessor(buffer).getPropertyValue("eventCircularFifoBuffer.queue.stampedLock");
    Thread loop = Mono.fromSupplier(Thread::currentThread).subscribeOn(Style.LOOP).block();
    long stamp = lock.writeLock();
    CompletableFuture<String> result = call.toFuture();
    try {
      await().until(() -> LockSupport.getBlocker(loop) == lock);
    } finally {
      lock.unlockWrite(stamp);
    }
    assertThat(result.join()).isEqualTo("ok");
  }

  @Test
  void thresholdsOfAGroupApply() {
    CircuitBreakerFactory<?, ?> factory = shop.getBean(CircuitBreakerFactory.class);
    Supplier<String> call = () -> factory.create("member", "fragile").run(DOWN::block, error -> error.getClass().getSimpleName());
    assertThat(Stream.generate(call).limit(10).filter(REJECTED::equals)).hasSize(8);
  }

  @ParameterizedTest
  @EnumSource(names = {"FUTURE", "MONO", "FLUX", "OPERATOR", "FACTORY_MONO", "FACTORY_FLUX"})
  void limitAppliesAndCancellationFreesItsSlot(Style style) {
    String name = "limited/" + style;
    AtomicBoolean hasStarted = new AtomicBoolean();
    Disposable held = style.guard(shop, name, Mono.<String>never().doFirst(() -> hasStarted.set(true))).subscribe();
    await().untilTrue(hasStarted);
    if (style == Style.FUTURE || style == Style.OPERATOR) {
      await().until(() -> style.call(shop, name, OK).equals(REJECTED));
    } else {
      assertThat(style.call(shop, name, OK)).isEqualTo(REJECTED);
    }
    held.dispose();
    await().until(() -> style.call(shop, name, OK).equals("ok"));
  }

  @Test
  void checkBeforeACallTakesNoSecondPermit() {
    CircuitBreaker breaker = breaker("limited/checked");
    Supplier<String> call = breaker.decorateSupplier(() -> "ok");
    assertThat(List.of(call.get(), breaker.tryAcquirePermission(), call.get(), call.get()))
        .isEqualTo(List.of("ok", true, "ok", "ok"));
  }

  @Test
  void policyMayListWhateverTheApplicationRecords() {
    await().until(() -> Style.METHOD.call(shop, "listed", DOWN).equals(REJECTED));
  }

  @Test
  void callOffTheEventLoopKeepsItsThread() {
    Mono<String> thread = Mono.fromSupplier(() -> Thread.currentThread().getName());
    assertThat(shop.getBean(Shop.Methods.class).mono("limited/thread", thread).block()).isEqualTo(thread.block());
  }

  @Test
  void frozenAgentBlocksNoEventLoop() throws Exception {
    Service control = client.service("limited/control");
    agent.freeze();
    try {
      Flux<String> calls = Flux.just(Style.values()).skipUntil(Style.FUTURE::equals)
          .flatMap(style -> style.guard(shop, "frozen-" + style, OK));
      CompletableFuture<Permit> blocking = Mono.fromSupplier(control::acquire).subscribeOn(Schedulers.single()).toFuture();
      await().until(() -> !BLOCKED.isEmpty());
      CompletableFuture<List<String>> results = calls.collectList().toFuture();
      // The loop reaches this task after all calls, although the client still waits for the agent.
      Mono.fromSupplier(() -> "free").subscribeOn(Style.LOOP).block(DEADLINE);
      await().until(() -> {
        VirtualClock.advance(Duration.ofMillis(250));
        return !client.isAgentAvailable();
      });
      assertThat(results.join()).hasSize(6).containsOnly("ok");
      blocking.join().report(Outcome.CANCELLED);
      assertThat(BLOCKED.removeIf(call -> !passesThrough(call, "breakerd.bridge.")))
          .as("BlockHound notices the blocking acquire").isTrue();
    } finally {
      agent.signal("CONT");
    }
  }

  @Test
  void operatorsOverrideIsPublishedWithoutACall() throws Exception {
    List<State> states = new CopyOnWriteArrayList<>();
    breaker("forced").getEventPublisher().onStateTransition(event -> states.add(event.getStateTransition().getToState()));
    Style.METHOD.call(shop, "forced", OK);
    agent.control("force-open", "forced");
    await().until(() -> states.equals(List.of(State.FORCED_OPEN)));
    assertThat(Style.values()).allMatch(style -> style.call(shop, "forced", OK).equals(REJECTED));
  }

  @Test
  void resilience4jDecidesWhileTheAgentIsDead() throws Exception {
    agent.kill();
    await().until(() -> !client.isAgentAvailable());
    assertThat(Stream.generate(() -> Style.MONO.call(shop, "killed", DOWN)).limit(10).filter(REJECTED::equals)).hasSize(6);
    agent.start();
    await().until(client::isAgentAvailable);
    assertThat(Style.MONO.call(shop, "killed", OK)).isEqualTo("ok");
  }

  private static boolean passesThrough(Throwable call, String prefix) {
    return Arrays.stream(call.getStackTrace()).map(StackTraceElement::getClassName)
        .anyMatch(name -> name.startsWith(prefix) && !name.matches(".*(Style|Shop|Test).*"));
  }

  private static CircuitBreaker breaker(String name) {
    return shop.getBean(CircuitBreakerRegistry.class).circuitBreaker(name);
  }
}
