package breakerd.grpc;

import breakerd.Outcome;
import breakerd.RejectedException;
import breakerd.Route;
import io.grpc.CallOptions;
import io.grpc.ClientStreamTracer;
import io.grpc.LoadBalancer.PickResult;
import io.grpc.LoadBalancer.PickSubchannelArgs;
import io.grpc.LoadBalancer.SubchannelPicker;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.Status.Code;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;

/** Sends each attempt of a guarded call where its {@link Route} says. */
final class RoutePicker extends SubchannelPicker {
  private static final CallOptions.Key<Routed> ROUTE = CallOptions.Key.create("breakerd-route");

  private final Map<String, PickResult> ready;
  private final List<String> names;
  private final boolean mayGrow;
  private final Runnable repick;
  private final AtomicInteger turn = new AtomicInteger(ThreadLocalRandom.current().nextInt());

  /** It has the method, because another interceptor may make its own calls with a call's options. */
  private record Routed(String method, Route route) {}

  RoutePicker(Map<String, PickResult> ready, boolean mayGrow, Runnable repick) {
    this.ready = ready;
    this.mayGrow = mayGrow;
    this.repick = repick;
    names = List.copyOf(ready.keySet());
  }

  static CallOptions withRoute(CallOptions options, MethodDescriptor<?, ?> method, Route route) {
    return options.withOption(ROUTE, new Routed(method.getFullMethodName(), route));
  }

  @Override
  public PickResult pickSubchannel(PickSubchannelArgs call) {
    Routed routed = call.getCallOptions().getOption(ROUTE);
    if (routed == null || !routed.method().equals(call.getMethodDescriptor().getFullMethodName())) {
      return ready.get(names.get(Math.floorMod(turn.getAndIncrement(), names.size())));
    }
    try {
      return routed.route().pick(names, mayGrow, repick).map(name -> traced(routed.route(), name))
          .orElse(PickResult.withNoResult());
    } catch (RejectedException rejected) {
      return PickResult.withDrop(Statuses.of(rejected));
    }
  }

  /** Begins the attempt with its stream, because gRPC may discard a pick. */
  private PickResult traced(Route route, String name) {
    return PickResult.withSubchannel(ready.get(name).getSubchannel(), new ClientStreamTracer.Factory() {
      @Override
      public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo stream, Metadata headers) {
        return new Tracer(route.begin(name));
      }
    });
  }

  private static final class Tracer extends ClientStreamTracer {
    private final Route.Attempt attempt;
    private volatile boolean isSent;

    Tracer(Route.Attempt attempt) {
      this.attempt = attempt;
    }

    @Override
    public void outboundHeaders() {
      isSent = true;
    }

    @Override
    public void inboundHeaders() {
      attempt.commit();
    }

    /** Leaves an interrupted attempt to the permit, which can tell a hang from the caller's own act. */
    @Override
    public void streamClosed(Status status) {
      if (!status.isOk() && status.getCode() != Code.CANCELLED && status.getCode() != Code.DEADLINE_EXCEEDED) {
        attempt.end(isSent ? Statuses.outcomeOf(status) : Outcome.CANCELLED);
      }
    }
  }
}
