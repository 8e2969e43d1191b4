package breakerd;

import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.Offer;
import breakerd.internal.choose.ReservedTest;
import breakerd.internal.choose.WeightFeed;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalDouble;
import java.util.Set;
import java.util.stream.IntStream;

/** Applies the weights of a service's instances to the addresses of a host name. */
record Weighing(Service service, List<String> instances) {
  /** Connections leave an address that has less than this share of the best weight. */
  private static final double FAR_WORSE = 0.25;

  /** Returns all instances in a random order by weight. Those that are forced open come last. */
  List<String> order() {
    new Choice(service, instances, false).weights().join();
    List<String> left = new ArrayList<>(instances);
    List<String> ordered = new ArrayList<>();
    while (!left.isEmpty()) {
      String next = new Choice(service, left, false).draw(null).orElse(left.get(0));
      left.remove(next);
      ordered.add(next);
    }
    return ordered;
  }

  /** Returns a test that is due, or null. */
  ReservedTest reserveTest(boolean includesSuspects) {
    Balancer balancer = subscribed();
    synchronized (balancer) {
      return offer(balancer, System.nanoTime()).reserveTest(includesSuspects);
    }
  }

  /** Returns the weight of an instance if calls should leave it for another. */
  OptionalDouble outlierWeight(String instance) {
    Balancer balancer = subscribed();
    synchronized (balancer) {
      long now = System.nanoTime();
      Offer offer = offer(balancer, now);
      double weight = offer.weightOf(balancer.instances.of(instance, now)).value();
      WeightFeed.Copy copy = balancer.feed.copy();
      if (weight >= FAR_WORSE || weight > 0 && copy != null && copy.spread() > 0) {
        return OptionalDouble.empty();
      }
      boolean hasBetter = IntStream.range(0, offer.size()).anyMatch(index -> weight < FAR_WORSE * offer.weight(index).value());
      return hasBetter ? OptionalDouble.of(weight) : OptionalDouble.empty();
    }
  }

  /** Renews the subscription to the weights. */
  private Balancer subscribed() {
    Balancer balancer = service.agent.balancer(service);
    service.agent.requestWeights(balancer.feed, instances.size());
    return balancer;
  }

  private Offer offer(Balancer balancer, long now) {
    return new Offer(service.agent, balancer, instances, Set.of(), true, now);
  }
}
