package breakerd.grpc;

import io.grpc.ConnectivityState;
import io.grpc.EquivalentAddressGroup;
import io.grpc.LoadBalancer;
import io.grpc.LoadBalancerRegistry;
import io.grpc.Status;
import io.grpc.SynchronizationContext.ScheduledHandle;
import io.grpc.util.ForwardingLoadBalancerHelper;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Leaves connections and health checks to gRPC's {@code round_robin}, and replaces its picker while any endpoint is ready. */
final class RouteBalancer extends LoadBalancer {
  /** How long a new endpoint that is not ready counts as connecting. */
  private static final long CONNECT_SECONDS = 5;

  private final Helper channel;
  private final LoadBalancer roundRobin;
  private List<EquivalentAddressGroup> endpoints = List.of();
  private Map<String, PickResult> ready = Map.of();

  /** Null unless there are new endpoints. */
  private ScheduledHandle connecting;

  RouteBalancer(Helper channel) {
    this.channel = channel;
    roundRobin = LoadBalancerRegistry.getDefaultRegistry().getProvider("round_robin").newLoadBalancer(
        new ForwardingLoadBalancerHelper() {
          @Override
          protected Helper delegate() {
            return channel;
          }

          @Override
          public void updateBalancingState(ConnectivityState state, SubchannelPicker picker) {
            ready = state == ConnectivityState.READY ? ReadyEndpoints.of(picker, endpoints.size()) : Map.of();
            if (ready.isEmpty()) {
              channel.updateBalancingState(state, picker);
            }
            publish();
          }
        });
  }

  @Override
  public Status acceptResolvedAddresses(ResolvedAddresses resolved) {
    if (!new HashSet<>(endpoints).containsAll(resolved.getAddresses())) {
      stopTimer();
      connecting = channel.getSynchronizationContext().schedule(() -> {
        connecting = null;
        publish();
      }, CONNECT_SECONDS, TimeUnit.SECONDS, channel.getScheduledExecutorService());
    }
    // Round robin keeps its endpoints if there are no others.
    endpoints = resolved.getAddresses().isEmpty() ? endpoints : resolved.getAddresses();
    return roundRobin.acceptResolvedAddresses(resolved);
  }

  @Override
  public void handleNameResolutionError(Status error) {
    roundRobin.handleNameResolutionError(error);
  }

  @Override
  public void requestConnection() {
    roundRobin.requestConnection();
  }

  @Override
  public void shutdown() {
    stopTimer();
    roundRobin.shutdown();
    ready = Map.of();
  }

  /** A new picker also makes gRPC repeat the picks that it has queued. */
  private void publish() {
    if (!ready.isEmpty()) {
      boolean mayGrow = connecting != null && ready.size() < endpoints.size();
      Runnable repick = () -> channel.getSynchronizationContext().execute(this::publish);
      channel.updateBalancingState(ConnectivityState.READY, new RoutePicker(ready, mayGrow, repick));
    }
  }

  private void stopTimer() {
    if (connecting != null) {
      connecting.cancel();
    }
  }
}
