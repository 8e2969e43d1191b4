/**
 * Connects a Spring application's resilience4j breakers to the agent. agent/docs/spring.md has the usage.
 *
 * <h2>Who decides</h2>
 *
 * <ul>
 *   <li>The agent decides alone if its configuration has an entry for the service. An entry is a key under {@code services}
 *       that matches the service or a parent, except for a pattern that matches everything. A reload of the configuration
 *       applies at once. {@code FakeBreakerClient} decides alone, as if each service had an entry, and its trips still apply
 *       after the application closes its own breaker.
 *   <li>Without an entry, the application's thresholds also apply, wherever it sets them, even at run time. So do
 *       resilience4j's defaults: if half of 100 calls fail before the agent's breaker opens, resilience4j's breaker opens. If
 *       its wait in the open state is exactly 60 s, a few calls are allowed as early probes (see {@code EarlyProbes}), and the
 *       agent counts those calls. With any other wait, the longer wait applies if both breakers open.
 *   <li>resilience4j takes over if the agent is absent, frozen for 1.5 s, or refuses the name. Its breaker starts half-open if
 *       the agent's breaker was open or recovering. The worker reserve and the last {@code max_concurrent} still apply.
 *   <li>A {@code transitionTo} method, {@code transitionOnResult}, {@code initialState} and Actuator change only this process's
 *       breaker. Until that breaker is closed again, the agent counts no call, and none of the agent's limits applies.
 *   <li>When the application closes its breaker, this process is exempt from the agent's trip until the agent's breaker closes,
 *       or the application's thresholds are exceeded. Without an entry, ten failures in a row also end the exemption. If a call
 *       has failed in the last minute, the exemption also covers a trip that begins within the next 10 s. Limits and overrides
 *       still apply.
 * </ul>
 *
 * <h2>Outcomes</h2>
 *
 * <p>An exception that resilience4j records as a failure is reported as a failure, a timeout or a throttled call. A result that
 * it records as a failure is reported with the kind {@code recorded_result}. In a policy's {@code exceptions}, the name
 * {@code resilience4j} matches all of these. An exception that resilience4j ignores is reported as ignored, and any other
 * exception as a success. A cancelled call is abandoned. A rejection by a breaker, bulkhead or rate limiter inside the call
 * does not count. A quiet or endless {@code Flux} does not delay recovery.
 *
 * <p>A hanging call also counts if a timeout outside the breaker cancels it, as when {@code timeout} follows
 * {@code transformDeferred(CircuitBreakerOperator.of(breaker))}. Listing a status such as {@code http_402} in a policy's
 * {@code exceptions} does not make a call count that resilience4j has ignored.
 *
 * <h2>Names</h2>
 *
 * <p>If two applications in one namespace have a breaker of the same name, the agent raises the notice {@code name_collision}.
 *
 * <p>In an invalid name, each slash, space and asterisk becomes {@code _}. A name over 200 bytes is shortened, and ends with a
 * hash. For the notice {@code name_collision}, an application is identified by {@code spring.application.name}, or else by its
 * main class. A service that has {@code shared: true}, or is listed in {@code breakerd.services}, raises no notice. A namespace
 * may contain only {@code A-Z a-z 0-9 . _ -}, so set it explicitly if the application's name has other characters.
 *
 * <h2>States</h2>
 *
 * <p>Through resilience4j's API, the agent's breaker also appears as {@code OPEN} while its probes fail, or while it rejects
 * calls between probes. It appears as {@code HALF_OPEN} after a successful probe. It also does when a probe is possible and no
 * call has failed or been rejected for 5 s, or for {@code waitDurationInOpenState} if that is shorter. A paused consumer
 * therefore resumes for a probe, even if all hosts are paused. Meters keep their names and tags, and the displayed thresholds
 * are the application's. The failure rate reads -1 if the agent's breaker opens before resilience4j has seen enough calls.
 *
 * <p>A message consumer may pause on {@code OPEN}, but the ramp can reject some messages when it resumes. If resilience4j's own
 * breaker opens, the consumer still needs {@code automaticTransitionFromOpenToHalfOpenEnabled}.
 *
 * <h2>Asynchronous calls</h2>
 *
 * <p>A {@code CompletionStage}, a {@code Mono}, a {@code Flux} and a call after {@code tryAcquirePermission()} count as
 * asynchronous for the worker pool. The bridge never waits on a thread of Reactor, Netty, RxJava's computation scheduler, XNIO
 * or Kotlin's dispatchers. If an annotated publisher or a {@code ReactiveCircuitBreaker} needs the agent's answer on such a
 * thread, it is subscribed once the answer has arrived, on Reactor's parallel scheduler. Other calls, such as those of
 * {@code CircuitBreakerOperator} or with a {@code CompletableFuture}, start before the answer, so a burst can exceed a limit
 * (see {@code SparePermits}).
 *
 * <p>With a decorator or {@code CircuitBreakerOperator}, resilience4j does not tell the bridge which call has ended. If one of
 * several concurrent calls is cancelled, the cancellation therefore counts only if no call has had an outcome since the oldest
 * one began. A stream counts as in flight until it ends. {@code OpenCalls} limits the number of permits that have no outcome
 * yet.
 *
 * <h2>Spring Cloud without resilience4j</h2>
 *
 * <p>The bridge's own factories classify exceptions as {@link breakerd.Outcome#ofException} does, and run the fallback for
 * every exception. A rejection is a {@link breakerd.RejectedException}. The reactive Spring Cloud Gateway does not accept
 * these factories, because it requires resilience4j's.
 */
package breakerd.bridge;
