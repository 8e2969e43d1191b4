package breakerd;

import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Instance;
import breakerd.internal.choose.InstanceReports;
import breakerd.internal.choose.Offer;
import breakerd.internal.choose.Offer.Pick;
import breakerd.internal.choose.ReservedTest;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.RandomAccess;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ThreadLocalRandom;

/** The instance of one call, from its first pick to its outcome. Its {@link Permit} or {@link Route} drives it. */
final class Choice {
  /** A call that took longer to get its permit picks again. */
  private static final long FRESH_NANOS = 1_000_000;

  /** These rejections name the endpoint, but its siblings share the pool. */
  private static final Set<String> POOL_CODES = Set.of("pool_full", "calls_overdue");

  /** Null unless the call is repeatable. */
  CallAttempt attempt;

  /** Whether a repeatable call began on a failing entry of an ordered list. */
  boolean isTrial;

  private final Service service;
  private final Balancer balancer;
  private final Balancer.LastFailure ofCaller;
  private final boolean isOrdered;
  private final boolean makesTests;
  private final int offered;

  /** For a second attempt, the first one's instance. Otherwise it is null. */
  private final Instance ofFirst;

  private List<String> entries;
  private Set<String> rejecting = Set.of();
  private Instance failedForCaller;
  private Instance failedForProcess;
  private Pick pick;

  /** Null unless the pick is a test. */
  private ReservedTest test;

  /** Null until the function starts. */
  private InstanceReports.Call call;

  private Instance alternative;

  /** When a stream began to respond, or zero. */
  private long responded;

  /** Null until the first outcome. */
  private Outcome recorded;

  private boolean isInFlight;
  private boolean hasEnded;

  Choice(Service service, List<String> instances, boolean isOrdered) {
    this(service, instances, isOrdered, !isOrdered);
  }

  private Choice(Service service, List<String> instances, boolean isOrdered, boolean makesTests) {
    // The copy of a concurrent list shares its array.
    entries = instances instanceof CopyOnWriteArrayList ? new CopyOnWriteArrayList<>(instances)
        : instances instanceof RandomAccess ? instances : new ArrayList<>(instances);
    offered = entries.size();
    if (offered == 0) {
      throw new IllegalArgumentException("the list of instances of \"" + service.name + "\" is empty");
    }
    this.service = service;
    this.isOrdered = isOrdered;
    this.makesTests = makesTests;
    balancer = service.agent.balancer(service);
    ofCaller = balancer.ofThread.get();
    ofFirst = null;
  }

  private Choice(Choice first) {
    entries = first.entries;
    offered = first.offered;
    service = first.service;
    isOrdered = first.isOrdered;
    makesTests = first.makesTests;
    balancer = first.balancer;
    ofCaller = first.ofCaller;
    rejecting = new HashSet<>(first.rejecting);
    ofFirst = first.call.instance;
  }

  /** Returns the choice of a client's own load balancer, which makes no tests. */
  static Choice ofRoute(Service service, List<String> instances) {
    return new Choice(service, instances, false, false);
  }

  /** Returns the choice of a second attempt. It is null without another healthy instance, or if those may be full. */
  Choice elsewhere() {
    synchronized (balancer) {
      long now = System.nanoTime();
      Choice second = new Choice(this);
      second.pick = offer(now).isSpread() ? null : second.pickNext(now, false);
      return second.pick == null ? null : second;
    }
  }

  /** Keeps the list for a second attempt, before the call starts. */
  void copyList() {
    entries = entries instanceof CopyOnWriteArrayList ? entries : new ArrayList<>(entries);
  }

  /** Lets the caller change its list, although the function may start later. */
  void releaseList() {
    synchronized (balancer) {
      if (call == null && !hasEnded) {
        entries = new ArrayList<>(entries);
      }
    }
  }

  /** Completes when the call may pick, which is at once with a valid copy of the weights. */
  CompletableFuture<Void> weights() {
    return service.agent.requestWeights(balancer.feed, offered);
  }

  /** Picks an instance unless it has one, and returns the given service or that instance's endpoint. */
  Service target(Service called) {
    synchronized (balancer) {
      if (pick == null) {
        long now = System.nanoTime();
        test = makesTests && balancer.feed.asksForTest() ? reserveTest(now) : null;
        pick = test == null ? pickNext(now, false) : test.pick;
        if (pick == null) {
          // The instance's breaker provides the rejection.
          pick = offer(now).at(isOrdered ? 0 : ThreadLocalRandom.current().nextInt(offered));
        }
      }
      return pick.isGuarded() ? called.renamed(pick.instance().endpoint) : called;
    }
  }

  /** Returns whether another instance may avoid the rejection. If not, a later attempt starts afresh. */
  boolean skip(RejectedException rejected) {
    synchronized (balancer) {
      Instance refused = pick.instance();
      boolean isOwn = pick.isGuarded() && rejected.service().equals(refused.endpoint) && !POOL_CODES.contains(rejected.code());
      if (test != null && !isOwn) {
        test.release();
      }
      test = null;
      pick = null;
      if (isOwn && !hasEnded) {
        rejecting = rejecting.isEmpty() ? new HashSet<>() : rejecting;
        rejecting.add(refused.name);
        pick = pickNext(System.nanoTime(), false);
      }
      rejecting = pick == null ? Set.of() : rejecting;
      return pick != null;
    }
  }

  /** Starts the call, and returns its entry of the list. */
  String begin() {
    synchronized (balancer) {
      long now = System.nanoTime();
      if (test != null) {
        test.begin();
      } else if (!pick.isGuarded() && now - pick.time() >= FRESH_NANOS) {
        Pick fresh = pickNext(now, true);
        pick = fresh == null ? pick : fresh;
      }
      start(pick.instance(), now);
      isTrial = isOrdered && attempt != null && offer(now).weightOf(pick.instance()).isFailing();
    }
    if (pick.isGuarded()) {
      service.agent.noteEndpointCall(service);
    }
    return pick.entry();
  }

  String entry() {
    return pick.entry();
  }

  /** Returns an entry with a weight, preferably another than the previous one, which may be null. */
  Optional<String> draw(String previous) {
    synchronized (balancer) {
      long now = System.nanoTime();
      if (previous != null) {
        ofCaller.set(balancer.instances.find(entries, previous, now), now);
      }
      return Optional.ofNullable(pickNext(now, false)).map(Pick::entry);
    }
  }

  /** Returns the next entry with a weight, from a list that repeats this choice's entries by their shares. */
  Optional<String> drawInTurn(List<String> repeated) {
    synchronized (balancer) {
      Offer offer = new Offer(service.agent, balancer, repeated, rejecting, makesTests, System.nanoTime());
      return Optional.ofNullable(offer.pickInTurn()).map(Pick::entry);
    }
  }

  void beginAt(String entry, long began) {
    synchronized (balancer) {
      start(balancer.instances.find(entries, entry, System.nanoTime()), began);
    }
  }

  private void start(Instance instance, long now) {
    alternative = balancer.feed.copy() == null ? offer(now).alternativeTo(instance) : null;
    call = new InstanceReports.Call(instance, now);
    isInFlight = true;
    instance.begin(now);
    balancer.reports.watch(call);
  }

  /** Records that the call no longer waits for its instance. */
  void rest() {
    synchronized (balancer) {
      if (isInFlight) {
        isInFlight = false;
        call.instance.inFlight--;
        balancer.reports.unwatch(call);
      }
    }
  }

  void responded() {
    synchronized (balancer) {
      responded = System.nanoTime();
      rest();
    }
  }

  /** Records the call's first outcome. Returns whether this is a failure that the local breaker must not count. */
  boolean record(Outcome outcome) {
    synchronized (balancer) {
      if (call != null && recorded == null) {
        recorded = outcome;
        balancer.reports.unwatch(call);
        if (outcome.result() != Outcome.Result.CANCELLED && outcome.result() != Outcome.Result.ABANDONED) {
          count(outcome, System.nanoTime());
        }
      }
      return outcome.isFailure() && alternative != null && !alternative.hasJustFailed(System.nanoTime());
    }
  }

  /** Like {@link #record}, for an outcome that says nothing about the instance. */
  void recordUncounted(Outcome outcome) {
    synchronized (balancer) {
      if (call != null && recorded == null) {
        record(Outcome.CANCELLED);
        recorded = outcome;
      }
    }
  }

  /** Records that the other attempt has ended the call. Only being overtaken counts against the instance. */
  void recordLoss(boolean wasOvertaken) {
    synchronized (balancer) {
      if (recorded == null) {
        long now = System.nanoTime();
        record(Outcome.CANCELLED);
        balancer.reports.reportLoss(call, wasOvertaken, now);
        if (wasOvertaken && balancer.feed.copy() == null) {
          call.instance.record(true, now);
        }
      }
    }
  }

  Outcome recorded() {
    synchronized (balancer) {
      return recorded == null ? Outcome.CANCELLED : recorded;
    }
  }

  void end() {
    synchronized (balancer) {
      hasEnded = true;
      rest();
    }
  }

  private void count(Outcome outcome, long now) {
    call.instance.record(outcome.isFailure(), now);
    if (service.usesBreaker()) {
      balancer.reports.report(call, outcome, responded == 0 ? now : responded);
    }
    if (outcome.isFailure()) {
      ofCaller.set(call.instance, now);
      balancer.ofProcess.set(call.instance, now);
    }
  }

  private Offer offer(long now) {
    return new Offer(service.agent, balancer, entries, rejecting, makesTests, now);
  }

  /** A call that follows a failure may be a retry, which has already lost one attempt. */
  private ReservedTest reserveTest(long now) {
    takeFailures(now);
    boolean isFirstTry = ofFirst == null && rejecting.isEmpty() && failedForCaller == null && failedForProcess == null;
    return isFirstTry ? offer(now).reserveTest(false) : null;
  }

  private void takeFailures(long now) {
    failedForCaller = ofCaller.take(now, failedForCaller);
    failedForProcess = balancer.ofProcess.take(now, failedForProcess);
  }

  private Pick pickNext(long now, boolean hasPermit) {
    Offer offer = offer(now);
    if (hasPermit) {
      offer.excludeGuarded();
    }
    if (ofFirst != null) {
      offer.keepHealthyOtherThan(ofFirst);
    } else if (!isOrdered) {
      takeFailures(now);
      offer.avoid(failedForCaller);
      offer.avoid(failedForProcess);
    }
    return offer.pick(isOrdered);
  }
}
