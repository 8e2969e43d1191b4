package breakerd;

import breakerd.internal.base.Futures;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Warning;
import breakerd.internal.base.Wire;
import breakerd.internal.call.Gate;
import breakerd.internal.outcome.Classifier;
import breakerd.internal.outcome.Marks;
import breakerd.internal.pool.DataSources;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Reserve;
import breakerd.internal.repeat.RetryWatch;
import breakerd.internal.repeat.WatchedCall;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Guards the calls to one service, such as an API or a database. Get an instance from {@link BreakerClient#service}. This class
 * is safe for concurrent use.
 *
 * <p>A fallback provides the result if a call is rejected or fails. Exceptions that do not count against the service,
 * such as a 404 or an interruption, are thrown as they are, and so is an {@link Error}. A failed result, such as a response
 * with the status 503, is returned, unless a {@link PolicyFallback} answers. The policy's {@code exceptions} and
 * {@code ignore} do not affect fallbacks.
 */
public final class Service {
  private static final Warning UNCLASSIFIED = new Warning();
  private static final long JOB_WAIT_NANOS = TimeUnit.SECONDS.toNanos(3);

  final Agent agent;
  final String name;
  final boolean isAsynchronous;
  final Gate gate;

  /** How long a call may wait for its permit. */
  final long maxWaitNanos;

  /** Null unless this handle makes one call that chooses its instance. */
  final Choice choice;

  /** Null unless this handle makes one call that continues a request. */
  final RequestHistory continued;

  /** Null without {@link #classify}. */
  private final OutcomeClassifier classifier;

  private final boolean isRepeatable;

  /** Caches the service's tally, to avoid a lookup by name for as long as the tally has a decision. */
  volatile Tally tally;

  Service(Agent agent, String name, long maxWaitNanos) {
    this(agent, name, false, Gate.BREAKER, null, maxWaitNanos, null, null, false);
  }

  private Service(Agent agent, String name, boolean isAsynchronous, Gate gate, OutcomeClassifier classifier, long maxWaitNanos,
      Choice choice, RequestHistory continued, boolean isRepeatable) {
    this.agent = agent;
    this.name = name;
    this.isAsynchronous = isAsynchronous;
    this.gate = gate;
    this.choice = choice;
    this.continued = continued;
    this.isRepeatable = isRepeatable;
    this.classifier = classifier;
    this.maxWaitNanos = gate.passesTrips() ? 0 : maxWaitNanos;
  }

  /**
   * Returns a handle for this service that classifies results and exceptions with the application's own rule.
   *
   * <p>The rule is not called for rejections. If it throws, or returns an outcome whose result is null, the default
   * classification applies to that call, and the client logs that once a minute. Fallbacks, retries and enclosing guards act on
   * the outcome that the rule gives an exception. The rule cannot withdraw a failure that an inner guard or the HTTP
   * interceptor has already counted. {@link Outcome#IGNORED} stays ignored, even if the policy lists the call's status.
   */
  public Service classify(OutcomeClassifier rule) {
    Objects.requireNonNull(rule);
    return new Service(agent, name, isAsynchronous, gate, rule, maxWaitNanos, choice, continued, isRepeatable);
  }

  /**
   * Returns a handle for this service whose calls start at once and hold no thread. Such calls never wait for a worker. When a
   * blocking call would wait for overdue calls to end, an asynchronous call is rejected instead, unless the number of workers
   * is set.
   */
  public Service asynchronous() {
    return new Service(agent, name, true, gate, classifier, maxWaitNanos, choice, continued, isRepeatable);
  }

  /**
   * Returns a handle for this service whose calls are decided by another circuit breaker. Only the worker pool and the last
   * known {@code max_concurrent} can reject these calls, and their outcomes are not reported to the agent.
   */
  public Service withoutBreaker() {
    return through(Gate.UNREPORTED);
  }

  /**
   * Returns a handle for this service whose calls are allowed even while the breaker is open or recovering. Overrides, drills
   * and limits, such as {@code max_concurrent} and {@code rate_limit}, still reject these calls. Their outcomes are reported to
   * the agent, and they have no {@linkplain #withWait wait}.
   */
  public Service lifted() {
    return through(Gate.LIFTED);
  }

  Service through(Gate other) {
    return new Service(agent, name, isAsynchronous, other, classifier, maxWaitNanos, choice, continued, isRepeatable);
  }

  boolean usesBreaker() {
    return gate != Gate.UNREPORTED;
  }

  /**
   * Returns a handle for this service whose calls wait up to the given time for a permit instead of being rejected, whether by
   * the breaker or by a limit such as {@code max_concurrent} or {@code rate_limit}. This overrides the client's wait. Zero or
   * null turns waiting off, and more than a year counts as a year.
   *
   * <p>Waiting calls proceed in order of arrival. Calls whose wait exceeds three seconds are jobs, and have their own queue. A
   * call gets the usual rejection or fallback when its time is up, when the client is closed, or if the client has 100,000
   * waiting calls. Its latency and the policy's timeout start after the wait, but an enclosing guard of another service counts
   * the wait as latency. A wait of up to three seconds lasts through a pause of the service, but ends at once in a longer hang.
   *
   * <p>A blocking call holds its thread, so it does not wait on an {@linkplain EventLoops event loop}. If the thread is
   * interrupted, {@code call} throws {@link InterruptedException}. The other methods throw {@code CancellationException}, and the
   * thread stays interrupted. Nothing is reported, and no fallback runs.
   *
   * <p>{@code callAsync} and {@code acquireAsync} do not block, and completing or cancelling the returned future ends the wait.
   * Unless the call is allowed at once, it starts on a thread of the library, and must not block that thread. The call keeps
   * its enclosing guards and context class loader. For other thread-local values, wrap the supplier or use
   * {@link #callAsyncOnThisThread}.
   *
   * @throws IllegalArgumentException if the wait is negative
   */
  public Service withWait(Duration wait) {
    return new Service(agent, name, isAsynchronous, gate, classifier, Waiter.nanosOf(wait), choice, continued, isRepeatable);
  }

  /**
   * Returns a handle for this service whose calls may run twice. Use it for reads, or for writes with an idempotency key. A
   * call that {@linkplain #choose(List, InstanceCall) chooses its instance} then gets at most one more attempt, on another
   * instance. Other calls are never repeated. Nor are routes, calls made through {@link #withoutBreaker}, and calls inside
   * another repeatable call.
   *
   * <p>A second attempt is made only if the breaker is closed, the retry budget allows it, and a worker and a permit are
   * available at once. A call is not repeated after an ignored answer, throttling, a {@code Retry-After} or a rejection. Unless
   * the second attempt succeeds, the caller gets the first attempt's result or exception. The unused result is closed if it, or
   * a response's body, is {@link AutoCloseable}.
   *
   * <p>A blocking call is repeated on the caller's thread, after a failure other than a timeout. If the second attempt throws
   * an {@link Error} or is interrupted, the caller gets that exception.
   *
   * <p>An asynchronous call is also repeated after a timeout, or as soon as it takes unusually long. The future of the attempt
   * that loses the race is cancelled. The second attempt starts on a thread of the library, and must not block that thread. It
   * keeps its enclosing guards, request scope and context class loader. For other thread-local values, wrap the function.
   *
   * <p>Because the loser's future is cancelled, return a {@code copy()} of a future that other code shares. Cancelling the
   * future of {@code supplyAsync} neither stops its task nor lets the library see its result. If that result needs closing,
   * return the future's {@code minimalCompletionStage()}.
   */
  public Service repeatable() {
    return new Service(agent, name, isAsynchronous, gate, classifier, maxWaitNanos, choice, continued, true);
  }

  /**
   * States the size of the service's own pool, such as ten database connections, and returns this service. All of the client's
   * names with the same first segment share that pool, and a slow name cannot take its last connections. Further calls to the
   * slow name wait for a connection. They are rejected with the code {@code pool_full} only while another name in the pool is
   * answering. The client's number of workers still applies.
   *
   * <p>Unless the number of workers is set, blocking calls on platform threads are counted separately from asynchronous calls
   * and calls on virtual threads.
   *
   * @throws IllegalArgumentException unless the size is 1 to 1,000,000
   */
  public Service withPool(int size) {
    if (size < 1 || size > PoolSize.WORKERS_MAX) {
      throw new IllegalArgumentException("the pool of " + name + " must be 1 to " + PoolSize.WORKERS_MAX + ", not " + size);
    }
    agent.useServicePool(Reserve.serviceOf(name), size);
    return this;
  }

  /**
   * Like {@link #withPool}, with the present size of a {@code DataSource} of HikariCP, Tomcat or DBCP 2. The data source may be
   * wrapped in Spring's {@code DelegatingDataSource}. No connection is opened.
   *
   * @throws IllegalArgumentException if the size cannot be read
   */
  public Service withPoolOf(Object dataSource) {
    return withPool(DataSources.sizeOf(dataSource));
  }

  boolean isJob() {
    return maxWaitNanos > JOB_WAIT_NANOS;
  }

  boolean isSecondAttempt() {
    return choice != null && choice.attempt != null && choice.attempt.isSecond;
  }

  /** Notes a call for the retries of this name, or returns null if the name is not watched. */
  WatchedCall beginWatchedCall(WatchedCall outer) {
    RetryWatch watch = agent.retryWatches().find(name);
    if (watch == null) {
      return null;
    }
    return isSecondAttempt() ? watch.follow(isAsynchronous, outer, System.nanoTime())
        : watch.begin(isAsynchronous, outer, System.nanoTime());
  }

  Service continuing(RequestHistory request) {
    Service later = new Service(agent, name, isAsynchronous, gate, classifier, maxWaitNanos, choice, request, isRepeatable);
    later.tally = tally;
    return later;
  }

  Service renamed(String other) {
    return name.equals(other) ? this
        : new Service(agent, other, isAsynchronous, gate, classifier, maxWaitNanos, choice, continued, isRepeatable);
  }

  /** Makes a call and reports its outcome, or throws {@link RejectedException}. */
  public <T> T call(Callable<T> call) throws Exception {
    try {
      return execute(call::call);
    } catch (Waiter.Interrupted interrupted) {
      throw interrupted.checked();
    }
  }

  /** Like {@link #call(Callable)}, with a fallback. */
  public <T> T call(Callable<T> call, Function<Throwable, ? extends T> fallback) throws Exception {
    try {
      return execute(call::call, fallback);
    } catch (Waiter.Interrupted interrupted) {
      throw interrupted.checked();
    }
  }

  /** Like {@link #call(Callable)}, but throws only the checked exceptions of the call. */
  public <T, E extends Throwable> T execute(Action<T, E> call) throws E {
    return runWith(awaitPermit(), call);
  }

  /** Like {@link #execute(Action)}, with a fallback. */
  public <T, E extends Throwable> T execute(Action<T, E> call, Function<Throwable, ? extends T> fallback) throws E {
    return recover(() -> execute(call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  <T, E extends Throwable> T runWith(Permit permit, Action<T, E> call) throws E {
    try {
      T result = permit.run(call);
      permit.report(outcomeOf(result));
      return result;
    } catch (Throwable error) {
      reportException(permit, error);
      throw error;
    }
  }

  /**
   * Applies a fallback to code that guards its calls itself, such as a cache that must not store the fallback's result. The
   * fallback gets the exception as it was thrown, without {@link RejectedException#unwrap}.
   */
  public <T, E extends Throwable> T recover(Action<T, E> guarded, Function<Throwable, ? extends T> fallback) throws E {
    agent.fallbacks(this).noteFunction();
    try {
      return guarded.run();
    } catch (Throwable error) {
      if (!needsFallback(error)) {
        throw error;
      }
      return fallBack(error, fallback);
    }
  }

  /**
   * Starts a call on this thread, and reports its outcome when it completes. The returned future fails with
   * {@link RejectedException} if the call is rejected, and with a {@code TimeoutException} at the policy's timeout. Cancelling
   * or completing the returned future does the same to the call's own future.
   *
   * <p>This method never waits for a worker. A timeout from {@code orTimeout} counts as a timeout of the call. Apply it inside
   * the supplier if a fallback should answer it. With a {@linkplain #withWait wait}, the call may start later, on another
   * thread.
   */
  public <T> CompletableFuture<T> callAsync(Supplier<? extends CompletionStage<T>> call) {
    return maxWaitNanos == 0 ? callAsyncOnThisThread(call) : startAfterWait(call);
  }

  /** Like {@link #callAsync(Supplier)}, with a fallback. */
  public <T> CompletableFuture<T> callAsync(
      Supplier<? extends CompletionStage<T>> call, Function<Throwable, ? extends CompletionStage<T>> fallback) {
    return recoverAsync(callAsync(call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  /** Like {@link #callAsync(Supplier)}, but blocks for any {@linkplain #withWait wait}, so the call starts on this thread. */
  public <T> CompletableFuture<T> callAsyncOnThisThread(Supplier<? extends CompletionStage<T>> call) {
    Permit permit;
    try {
      permit = Permit.acquire(asynchronous());
    } catch (RejectedException rejected) {
      CompletableFuture<T> result = new CompletableFuture<>();
      after(rejected.waitNanos).execute(() -> result.completeExceptionally(rejected));
      return result;
    }
    return start(permit, call);
  }

  private <T> CompletableFuture<T> startAfterWait(Supplier<? extends CompletionStage<T>> call) {
    CompletableFuture<T> result = new CompletableFuture<>();
    CompletableFuture<Permit> granted = Permit.acquireAsync(this, result).toCompletableFuture();
    if (granted.isDone() && !granted.isCompletedExceptionally()) {
      return start(granted.join(), call);
    }
    ClassLoader loader = Thread.currentThread().getContextClassLoader();
    granted.whenComplete((permit, refusal) -> Threads.withClassLoader(loader, () -> {
      if (permit == null) {
        result.completeExceptionally(Futures.unwrap(refusal));
      } else if (result.isDone()) {
        permit.report(Outcome.CANCELLED);
      } else {
        CompletableFuture<T> started = start(permit, call);
        started.whenComplete((value, error) -> Futures.complete(result, value, error));
        result.whenComplete((value, error) -> Futures.passBack(started, value, error));
      }
    }));
    return result;
  }

  <T> CompletableFuture<T> start(Permit permit, Supplier<? extends CompletionStage<T>> call) {
    CompletableFuture<Void> timer = new CompletableFuture<>();
    permit.timeout().ifPresent(timeout -> timer.orTimeout(timeout.toNanos(), TimeUnit.NANOSECONDS));
    CompletionStage<T> started = Futures.start(() -> permit.run(call::get));
    CompletableFuture<T> result = Futures.like(started);
    // Whichever comes first ends the call: its own result, the policy's timeout, or the caller.
    AtomicBoolean hasEnded = new AtomicBoolean();
    started.whenCompleteAsync((value, error) -> {
      if (!hasEnded.getAndSet(true)) {
        if (error == null) {
          permit.report(outcomeOf(value));
        } else {
          reportException(permit, Futures.unwrap(error));
        }
        Futures.complete(result, value, error);
      }
    }, after(permit.waitNanos));
    // The caller's continuations must not run on the JVM's only timer thread. With exceptionallyAsync, every call would
    // submit a task.
    Executor expiries = Threads.withCurrentClassLoader(Threads.EXPIRIES);
    timer.whenComplete((none, expired) -> {
      if (expired != null && !hasEnded.getAndSet(true)) {
        expiries.execute(() -> {
          permit.reportException(expired);
          result.completeExceptionally(expired);
          Futures.cancel(started);
        });
      }
    });
    result.whenComplete((value, error) -> {
      timer.complete(null);
      if (!hasEnded.getAndSet(true)) {
        permit.reportGivenUp(error);
        Futures.passBack(started, value, error);
      }
    });
    return result;
  }

  /** Like {@link #recover}, for a result that completes later. */
  public <T> CompletableFuture<T> recoverAsync(
      CompletableFuture<T> guarded, Function<Throwable, ? extends CompletionStage<T>> fallback) {
    agent.fallbacks(this).noteFunction();
    CompletableFuture<T> result = Futures.like(guarded);
    guarded.whenComplete((value, error) -> {
      Throwable cause = Futures.unwrap(error);
      if (error == null || result.isDone() || !needsFallback(cause)) {
        Futures.complete(result, value, error);
        return;
      }
      Futures.start(() -> fallback.apply(cause)).whenComplete((answer, failed) -> {
        fellBack(cause, Agent.Fallback.FUNCTION, failed == null);
        boolean isBare = failed != null && !(failed instanceof CompletionException);
        Futures.complete(result, answer, failed == cause ? error : isBare ? new CompletionException(failed) : failed);
      });
    });
    result.whenComplete((value, error) -> {
      if (!guarded.isDone()) {
        Futures.passBack(guarded, value, error);
      }
    });
    return result;
  }

  /**
   * Like {@link #execute(Action)}, but passes the call one of the instances. It prefers healthy instances, and those with fewer
   * of this process's calls in flight. The call runs at most once unless it is {@link #repeatable}, and is rejected only if the
   * service or every instance rejects it. After a failure, both this thread's next call and the process's next call prefer
   * another instance.
   *
   * <p>The list may differ between calls. Unless it is a {@code CopyOnWriteArrayList}, it must not change during this method.
   *
   * <p>An instance is reported by its address or label, without credentials and query. A URL's path is sent only as a hash,
   * unless it names a database. An entry of an unknown form is reported by its position.
   *
   * @throws IllegalArgumentException if the list is empty
   */
  public <T, E extends Throwable> T choose(List<String> instances, InstanceCall<T, E> call) throws E {
    return executeChosen(new Choice(this, instances, false), call);
  }

  /** Like {@link #choose(List, InstanceCall)}, with a fallback. */
  public <T, E extends Throwable> T choose(
      List<String> instances, InstanceCall<T, E> call, Function<Throwable, ? extends T> fallback) throws E {
    Choice chosen = new Choice(this, instances, false);
    return recover(() -> executeChosen(chosen, call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  /**
   * Combines {@link #choose(List, InstanceCall)} and {@link #callAsync(Supplier)}. It never blocks an {@linkplain EventLoops
   * event loop}: if a call on an event loop needs the agent's answer, it starts on a thread of the library.
   */
  public <T> CompletableFuture<T> chooseAsync(List<String> instances, Function<String, ? extends CompletionStage<T>> call) {
    return startChosen(new Choice(this, instances, false), call);
  }

  /** Like {@link #chooseAsync(List, Function)}, with a fallback. */
  public <T> CompletableFuture<T> chooseAsync(List<String> instances, Function<String, ? extends CompletionStage<T>> call,
      Function<Throwable, ? extends CompletionStage<T>> fallback) {
    return recoverAsync(chooseAsync(instances, call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  /**
   * Like {@link #choose(List, InstanceCall)}, for a primary with backups. It chooses the first instance in the list that does
   * not reject the call and is not clearly failing. Load, latency and a single failure do not affect the choice.
   */
  public <T, E extends Throwable> T chooseInOrder(List<String> instances, InstanceCall<T, E> call) throws E {
    return executeChosen(new Choice(this, instances, true), call);
  }

  /** Like {@link #chooseInOrder(List, InstanceCall)}, with a fallback. */
  public <T, E extends Throwable> T chooseInOrder(
      List<String> instances, InstanceCall<T, E> call, Function<Throwable, ? extends T> fallback) throws E {
    Choice chosen = new Choice(this, instances, true);
    return recover(() -> executeChosen(chosen, call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  /** Like {@link #chooseAsync(List, Function)}, by the rule of {@link #chooseInOrder(List, InstanceCall)}. */
  public <T> CompletableFuture<T> chooseInOrderAsync(
      List<String> instances, Function<String, ? extends CompletionStage<T>> call) {
    return startChosen(new Choice(this, instances, true), call);
  }

  /** Like {@link #chooseInOrderAsync(List, Function)}, with a fallback. */
  public <T> CompletableFuture<T> chooseInOrderAsync(List<String> instances, Function<String, ? extends CompletionStage<T>> call,
      Function<Throwable, ? extends CompletionStage<T>> fallback) {
    return recoverAsync(chooseInOrderAsync(instances, call), error -> fallback.apply(RejectedException.unwrap(error)));
  }

  Service with(Choice chosen) {
    Service choosing = new Service(agent, name, isAsynchronous, gate, classifier, maxWaitNanos, chosen, continued, isRepeatable);
    choosing.tally = tally;
    return choosing;
  }

  private boolean repeats() {
    return isRepeatable && usesBreaker() && !RepeatableCall.isInsideAttempt();
  }

  private <T, E extends Throwable> T executeChosen(Choice chosen, InstanceCall<T, E> call) throws E {
    if (repeats()) {
      return new BlockingRepeat<>(new RepeatableCall(this, chosen), call).run();
    }
    return with(chosen).execute(() -> call.run(chosen.begin()));
  }

  private <T> CompletableFuture<T> startChosen(Choice chosen, Function<String, ? extends CompletionStage<T>> call) {
    if (repeats()) {
      return new AsyncRepeat<T>(new RepeatableCall(this, chosen), call).start();
    }
    CompletableFuture<T> result = startOnce(chosen, () -> call.apply(chosen.begin()));
    chosen.releaseList();
    return result;
  }

  <T> CompletableFuture<T> startOnce(Choice chosen, Supplier<CompletionStage<T>> call) {
    return EventLoops.isCurrentThread() ? with(chosen).asynchronous().startAfterWait(call) : with(chosen).callAsync(call);
  }

  /**
   * Returns a permit for one call, or throws {@link RejectedException}. The permit holds its worker until it is reported. A
   * thread that is interrupted while it waits for a worker or for overdue calls gets a rejection, and stays interrupted. If the
   * service has a wait, the rules of {@link #withWait} apply instead.
   */
  public Permit acquire() {
    Permit permit = awaitPermit();
    agent.handOut(permit);
    return permit;
  }

  private Permit awaitPermit() {
    try {
      Permit permit = Permit.acquire(this);
      Threads.sleep(permit.waitNanos);
      return permit;
    } catch (RejectedException rejected) {
      Threads.sleep(rejected.waitNanos);
      throw rejected;
    }
  }

  /**
   * Like {@link #acquire}, but never blocks. The returned future is usually complete already. Otherwise a thread of the library
   * completes it, so its continuations should not block. Cancelling the future, or letting it time out, ends the wait and
   * releases any permit that is granted later.
   */
  public CompletableFuture<Permit> acquireAsync() {
    return acquireInto(new CompletableFuture<>());
  }

  /** Like {@link #acquireAsync}, for an adapter whose caller blocks this thread until the call ends, and so holds a worker. */
  public CompletableFuture<Permit> acquireForBlockedThread() {
    return (EventLoops.isCurrentThread() ? withWait(null) : this).acquireInto(new BlockedCaller());
  }

  private CompletableFuture<Permit> acquireInto(CompletableFuture<Permit> result) {
    Permit.acquireAsync(this, result).whenComplete((permit, error) -> {
      if (permit != null) {
        agent.handOut(permit);
      }
      Throwable cause = Futures.unwrap(error);
      long waitNanos = permit != null ? permit.waitNanos : cause instanceof RejectedException rejected ? rejected.waitNanos : 0;
      after(waitNanos).execute(() -> {
        if (!Futures.complete(result, permit, cause) && permit != null) {
          permit.report(Outcome.CANCELLED);
        }
      });
    });
    return result;
  }

  /**
   * Returns a route with which a load balancer chooses the instances of one unguarded call. For a guarded call, use
   * {@link Permit#route}.
   */
  public Route route() {
    return new Route(this, null, false);
  }

  /** Returns the service's name. */
  public String name() {
    return name;
  }

  /**
   * Returns the state of the breaker, without taking a permit. If this process does not know the state yet, this method waits
   * for the agent.
   */
  public State state() {
    // On a new connection, the first answer only shows whether the agent can be asked for a state.
    for (int asked = 0; asked < 2 && knownState() == State.UNKNOWN; asked++) {
      agent.flush();
    }
    return knownState();
  }

  /** Like {@link #state}, but never blocks. It returns {@link State#UNKNOWN} until the agent has answered. */
  public State knownState() {
    return agent.knownState(this);
  }

  /** Returns how the agent's configuration covered this service in its last decision. It never blocks. */
  public PolicyKind policyKind() {
    return agent.policyKind(this);
  }

  /** Returns false if the policy's {@code enforce} was below 100% in the agent's last decision. It never blocks. */
  public boolean isFullyEnforced() {
    return agent.isFullyEnforced(this);
  }

  /** Returns a new handle that shows one of the application's own breakers for this service to the agent. */
  public OwnBreaker ownBreaker() {
    return new OwnBreaker(this);
  }

  /**
   * Tells the agent that an application has chosen this service name on its own. The agent raises the notice
   * {@code name_collision} if another application claims the same name.
   */
  public void claim(String application) {
    // The agent accepts 200 bytes, and a character has up to three.
    agent.claim(this, Wire.text(application, application.getBytes(StandardCharsets.UTF_8).length > 200 ? 66 : 200));
  }

  /**
   * Returns an object that makes calls with the policy's fallback. {@code type} is the type of their results, and
   * {@code decoder} converts the JSON of a {@code default_value} to a result.
   */
  public <T> PolicyFallback<T> policyFallback(Class<? super T> type, Function<String, ? extends T> decoder) {
    return new PolicyFallback<>(this, type, decoder);
  }

  /** Returns the predicates and the wait function for a retry library, with waits from 100 ms to 10 s. */
  public Retries retries() {
    return retries(Duration.ofMillis(100), Duration.ofSeconds(10));
  }

  /**
   * Returns the predicates and the wait function for a retry library. A {@code Retry-After} beyond the longest wait ends the
   * retries.
   */
  public Retries retries(Duration firstWait, Duration longestWait) {
    return new Retries(this, firstWait, longestWait);
  }

  <T> T fallBack(Throwable error, Function<Throwable, ? extends T> fallback) {
    boolean answered = false;
    try {
      T result = fallback.apply(error);
      answered = true;
      return result;
    } finally {
      fellBack(error, Agent.Fallback.FUNCTION, answered);
    }
  }

  static boolean needsFallback(Throwable error) {
    Outcome outcome = Outcome.ofException(error);
    boolean gaveUp = outcome == Marks.GAVE_UP || outcome.result() == Outcome.Result.ABANDONED && Classifier.isDropped(error);
    boolean isRejected = outcome.result() == Outcome.Result.CANCELLED && Classifier.isRejection(error);
    return error instanceof Exception && (outcome.isFailure() || gaveUp || isRejected) && !Classifier.isControlFlow(error);
  }

  void fellBack(Throwable error, Agent.Fallback kind, boolean answered) {
    if (!(RejectedException.unwrap(error) instanceof RejectedException rejected && rejected.code().equals("drill"))) {
      agent.fellBack(name, kind, answered);
    }
  }

  Outcome outcomeOf(Object result) {
    Outcome chosen = classifier == null ? null : classified(result, null);
    return chosen == null ? Classifier.ofValue(result) : chosen;
  }

  private void reportException(Permit permit, Throwable error) {
    Outcome chosen = classifier == null || Classifier.isRejection(error) ? null : classified(null, error);
    if (chosen == null) {
      permit.reportException(error);
    } else {
      // An exception that counts as a success is still a negative answer to a cache.
      Classifier.decide(error, chosen.result() == Outcome.Result.SUCCESS ? Outcome.IGNORED : chosen);
      permit.report(chosen);
    }
  }

  private Outcome classified(Object result, Throwable error) {
    try {
      Outcome chosen = classifier.classify(result, error);
      if (chosen != null) {
        Objects.requireNonNull(chosen.result(), "the outcome has no result");
      }
      return chosen;
    } catch (Throwable problem) {
      UNCLASSIFIED.log("classify has failed for \"" + name + "\", so breakerd counts the call as usual: " + problem);
      return null;
    }
  }

  private static Executor after(long nanos) {
    return nanos == 0 ? Runnable::run
        : CompletableFuture.delayedExecutor(nanos, TimeUnit.NANOSECONDS, Threads.withCurrentClassLoader(Threads.EXPIRIES));
  }
}
