/**
 * Connects a Spring application's resilience4j breakers to the agent. agent/docs/spring.md has the usage.
 *
 * <h2>Who decides</h2>
 *
 * <ul>
 *   <li>An entry is a key under {@code services} that matches the service or a parent, except for a pattern that matches
 *       everything. A reload applies at once. {@code FakeBreakerClient} decides alone, as if each service had an entry,
 *       and closing does not lift its trips.
 *   <li>Without an entry, the application's thresholds apply wherever it sets them, also at run time. So do resilience4j's
 *       defaults: if half of 100 calls fail before the agent opens, it opens. With a wait of exactly 60 s, it is probed early
 *       (see {@code EarlyProbes}), and the agent counts those calls. With any other, if both open, the longer wait applies.
 *   <li>resilience4j takes over if the agent is absent, frozen for 1.5 s, or refuses the name. It starts half-open if the
 *       agent's breaker was open or recovering. The worker reserve and the last {@code max_concurrent} still apply.
 *   <li>A {@code transitionTo} method, {@code transitionOnResult}, {@code initialState} and Actuator change only this process's
 *       breaker. Until that is closed again, the agent counts no call, and none of its limits applies.
 *   <li>Closing lifts the agent's trip until the agent's breaker closes, or the application's thresholds are exceeded. Without an
 *       entry, ten failures in a row end it too. If a call has failed in the last minute, it also lifts a trip of the next 10 s.
 * </ul>
 *
 * <h2>Outcomes</h2>
 *
 * <p>A recorded exception is a failure, a timeout or a throttled call, and a recorded result is the failure
 * {@code recorded_result}. In a policy's {@code exceptions}, the name {@code resilience4j} matches all of these. An ignored
 * exception is ignored, and any other is a success. A cancelled call is abandoned. A rejection by a breaker, bulkhead or rate
 * limiter further in does not count. A quiet or endless {@code Flux} does not delay recovery.
 *
 * <h2>Names</h2>
 *
 * <p>In an invalid name, each slash, space and asterisk becomes {@code _}. A name over 200 bytes is shortened, and ends with a
 * hash. For {@code name_collision}, an application is known by {@code spring.application.name}, or else by its main class. A
 * service that has {@code shared: true}, or is listed in {@code breakerd.services}, raises no notice. A namespace has only
 * {@code A-Z a-z 0-9 . _ -}, so write it out if the application's name has other characters.
 *
 * <h2>States</h2>
 *
 * <p>The agent's breaker reads {@code OPEN} also while its probes fail, or it rejects calls between them. It reads
 * {@code HALF_OPEN} after a successful probe, and when it may be probed and no call has failed or been rejected for 5 s, or for
 * a shorter {@code waitDurationInOpenState}. A paused consumer therefore resumes for a probe, even if all hosts are paused.
 * Meters keep their names and tags, and the displayed thresholds are the application's.
 *
 * <h2>Asynchronous calls</h2>
 *
 * <p>A {@code CompletionStage}, a {@code Mono}, a {@code Flux} and a call after {@code tryAcquirePermission()} count as
 * asynchronous for the worker pool. The bridge never waits on a thread of Reactor, Netty, RxJava's computation scheduler, XNIO
 * or Kotlin's dispatchers. If an annotated publisher or a {@code ReactiveCircuitBreaker} needs the agent's answer there, it is
 * subscribed afterwards, on Reactor's parallel scheduler. Other calls, such as those of {@code CircuitBreakerOperator} or
 * with a {@code CompletableFuture}, start before the answer, so a burst can exceed a limit (see {@code SparePermits}).
 *
 * <p>With a decorator or {@code CircuitBreakerOperator}, resilience4j does not identify a call. A cancellation among concurrent
 * calls then counts only if no call has had an outcome since the oldest began, and a stream is in flight until it ends.
 * {@code OpenCalls} limits the permits without an outcome.
 *
 * <h2>Spring Cloud without resilience4j</h2>
 *
 * <p>The bridge's own factories classify exceptions as {@link breakerd.Outcome#ofException} does, and run the fallback for each
 * of them. A rejection is a {@link breakerd.RejectedException}.
 */
package breakerd.bridge;
