package breakerd.grpc;

import io.grpc.LoadBalancer;
import io.grpc.LoadBalancerProvider;

/**
 * Registers the load balancing policy {@code breakerd}. It chooses among the ready endpoints as {@link breakerd.Service#choose}
 * does, and names each after its first address. A call counts once for its service, and each of its attempts counts towards the
 * weight of the endpoint that received it. Calls that do not pass a {@link GrpcBreaker} are balanced by round robin.
 */
public final class BalancerProvider extends LoadBalancerProvider {
  private static final int DEFAULT_PRIORITY = 5;

  @Override
  public boolean isAvailable() {
    return true;
  }

  @Override
  public int getPriority() {
    return DEFAULT_PRIORITY;
  }

  @Override
  public String getPolicyName() {
    return "breakerd";
  }

  @Override
  public LoadBalancer newLoadBalancer(LoadBalancer.Helper helper) {
    return new RouteBalancer(helper);
  }
}
