package breakerd;

import breakerd.internal.cache.FallbackStore;
import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Offer;
import breakerd.internal.choose.WeightFeed;
import breakerd.internal.pool.Server;
import breakerd.internal.repeat.RetryBudget;
import breakerd.internal.repeat.RetryWatches;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** The source of decisions: the link to the real agent, or a fake. */
interface Agent extends Offer.Breakers {
  /** Who provides a fallback. */
  enum Fallback {
    POLICY,
    FUNCTION
  }

  /**
   * Grants a call or throws {@link RejectedException}. {@code sampled} is the share that has selected it, or zero.
   * {@code enclosing} is the call whose worker it runs on, and {@code loan} the slot that it has borrowed. Both may be null.
   * So may the request. The loan is returned with the grant, or at once without one.
   */
  Grant acquire(Service service, long sampled, Grant enclosing, HeldSlot loan, RequestHistory request);

  /** Like {@link #acquire}, but never blocks. It may also throw a rejection at once. It stops waiting when the caller is done. */
  default CompletableFuture<Grant> acquireAsync(
      Service service, long sampled, Grant enclosing, HeldSlot loan, RequestHistory request, CompletableFuture<?> caller) {
    return CompletableFuture.completedFuture(acquire(service, sampled, enclosing, loan, request));
  }

  /** Completes the result of a call that may wait, now or later. It never blocks, and may throw a rejection at once. */
  default void admit(Waiter waiter) {
    Service service = waiter.service;
    Function<Service, Grant> request = target -> acquire(target, 0, waiter.enclosing, null, null);
    waiter.result.complete(service.choice == null ? request.apply(service) : ChoiceAdmission.acquire(service, request));
  }

  /** Makes one attempt for a chosen call that neither waits nor passes waiting calls. The result is null if it is refused. */
  CompletableFuture<Grant> admitAtOnce(Waiter waiter);

  Balancer balancer(Service service);

  /** Keeps the weights subscribed for a list of this length. The result completes once they have arrived, or will not. */
  default CompletableFuture<Void> requestWeights(WeightFeed feed, int offered) {
    return feed.answered;
  }

  /** Notes that a chosen call is guarded under its instance's name. It still uses the service's retries and fallback. */
  default void noteEndpointCall(Service service) {}

  /** Notes a permit that the application may drop. */
  default void handOut(Permit permit) {}

  default void useServer(Server server) {}

  default void useServicePool(String service, int size) {}

  boolean isAvailable();

  /** Never waits. It requests a state that it does not know. */
  State knownState(Service service);

  /** Without an agent and a local breaker, a service counts as closed. */
  default boolean isClosed(Service service) {
    State state = knownState(service);
    return state == State.CLOSED || state == State.UNKNOWN && !isAvailable();
  }

  Map<String, State> states();

  default PolicyKind policyKind(Service service) {
    return PolicyKind.ENTRY;
  }

  default boolean isFullyEnforced(Service service) {
    return true;
  }

  /** Adds to the number of the application's own breakers that reject calls, and to their rejections. */
  default void noteOwnBreakers(Service service, int opened, int rejected) {}

  default void claim(Service service, String application) {}

  default void serves(String name) {}

  Listeners listeners();

  /** Takes a retry from the service's budget, if its breaker allows retries. */
  boolean spendRetry(Service service);

  /** Takes a retry that the service has earned, if the agent says that its breaker is closed. */
  boolean spendEarnedRetry(Service service);

  RetryBudget retryBudget(Service service);

  RetryWatches retryWatches();

  FallbackStore fallbacks(Service service);

  void fellBack(String service, Fallback kind, boolean answered);

  boolean flush();

  void close();

  BreakerClient.Counters counters();
}
