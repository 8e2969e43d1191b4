package breakerd.internal.choose;

import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** A caller's list with the weights of one moment. It is used under the lock of its {@link Balancer}. */
public final class Offer implements Picker.Candidates {
  private final Breakers breakers;
  private final Balancer balancer;
  private final List<String> entries;
  private final long now;

  /** Without tests, only its weight brings calls back to an instance that is out. */
  private final boolean makesTests;

  /** Null if the process judges alone. */
  private final WeightFeed.Copy copy;

  /** Whether the call ignores weights and recent failures, because the healthy instances are full. */
  private boolean isSpread;

  private Set<String> excluded;
  private boolean excludesGuarded;
  private boolean excludesFailing;

  /** The breakers of single instances. */
  public interface Breakers {
    /** Returns what an instance's own breaker shows, for a service without weights. */
    Weight weightByBreaker(String endpoint);
  }

  /** The entry of the list that a call gets, and its instance. */
  public record Pick(String entry, Instance instance, boolean isGuarded, long time) {}

  public Offer(Breakers breakers, Balancer balancer, List<String> entries, Set<String> excluded, boolean makesTests, long now) {
    this.breakers = breakers;
    this.balancer = balancer;
    this.entries = entries;
    this.excluded = excluded;
    this.makesTests = makesTests;
    this.now = now;
    copy = balancer.feed.copy();
    isSpread = copy != null && Picker.happens(copy.spread());
  }

  public boolean isSpread() {
    return isSpread;
  }

  /** Leaves only the instances that may take a second attempt, which is never spread. */
  public void keepHealthyOtherThan(Instance first) {
    isSpread = false;
    excludesFailing = true;
    excluded = new HashSet<>(excluded);
    excluded.add(first.name);
  }

  public void excludeGuarded() {
    excludesGuarded = true;
  }

  /** Leaves out an instance, unless every other has under a quarter of its weight. Null is no instance. */
  public void avoid(Instance failed) {
    double own = failed == null || isSpread ? 0 : weightOf(failed).value();
    for (int index = 0; own > 0 && index < size(); index++) {
      if (!instance(index).name.equals(failed.name) && 4 * weight(index).value() >= own) {
        excluded = new HashSet<>(excluded);
        excluded.add(failed.name);
        return;
      }
    }
  }

  /** Returns null if no instance is usable. */
  public Pick pick(boolean isOrdered) {
    int index = isOrdered ? Picker.inOrder(this) : balancer.picker.any(this, isSpread);
    return index == Picker.NONE ? null : at(index);
  }

  /** Returns null if no instance is usable. */
  public Pick pickInTurn() {
    int index = balancer.picker.inTurn(this, isSpread);
    return index == Picker.NONE ? null : at(index);
  }

  /** Returns a test that is due, or null. Only a caller that keeps its connections tests a suspect, which is not out. */
  public ReservedTest reserveTest(boolean includesSuspects) {
    for (int index = 0; copy != null && !copy.tests().isEmpty() && index < size(); index++) {
      Instance instance = instance(index);
      boolean isOut = copy.out().contains(instance.name);
      if (copy.tests().contains(instance.name) && (isOut || includesSuspects) && ReservedTest.isDue(instance, isOut, now)) {
        return new ReservedTest(balancer, at(index));
      }
    }
    return null;
  }

  public Pick at(int index) {
    Instance instance = instance(index);
    return new Pick(entries.get(index), instance, isGuarded(instance, weightOf(instance)), now);
  }

  /** Returns another instance that has not just failed, or null. */
  public Instance alternativeTo(Instance chosen) {
    for (int index = 0; index < size(); index++) {
      Instance other = instance(index);
      if (!other.name.equals(chosen.name) && !other.hasJustFailed(now)) {
        return other;
      }
    }
    return null;
  }

  @Override
  public int size() {
    return entries.size();
  }

  @Override
  public Weight weight(int index) {
    return weightOf(instance(index));
  }

  @Override
  public int inFlight(int index) {
    return instance(index).inFlight;
  }

  private Instance instance(int index) {
    return balancer.instances.at(entries, index, now);
  }

  private boolean isGuarded(Instance instance, Weight weight) {
    return instance.endpoint != null && (weight.isGuarded() || weight.value() == 0 || copy != null && copy.guardsAll());
  }

  public Weight weightOf(Instance instance) {
    Weight weight = copy == null ? ownWeightOf(instance) : agentsWeightOf(instance);
    boolean isExcluded = excluded.contains(instance.name) || excludesFailing && weight.isFailing();
    return isExcluded || excludesGuarded && isGuarded(instance, weight) ? Weight.REJECTING : weight;
  }

  private Weight agentsWeightOf(Instance instance) {
    Weight weight = copy.weights().getOrDefault(instance.name, Weight.FULL);
    return makesTests && copy.out().contains(instance.name) ? weight.asLastResort() : weight;
  }

  private Weight ownWeightOf(Instance instance) {
    Weight weight = instance.endpoint == null ? Weight.FULL : breakers.weightByBreaker(instance.endpoint);
    return instance.isFailing(now) ? weight.asLastResort() : weight;
  }
}
