package breakerd.grpc;

import breakerd.BreakerClient;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerInterceptor;
import java.lang.System.Logger.Level;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiFunction;

/**
 * Guards the calls of a channel, and marks the requests of a server. Pass it to {@code intercept} of either builder.
 *
 * <p>On a channel, add it first, so that it runs last. It then sees the deadlines and retries of the other interceptors, and
 * they stay on the caller's thread. It never blocks. A deadline or a cancellation ends the wait for a permit. A rejection has
 * the status {@code UNAVAILABLE}, with the {@link breakerd.RejectedException} as its cause.
 *
 * <p>A stream may never end, so it is a success if it is still open a second after its headers, and its latency is the time
 * to them. The policy's timeout applies only to unary calls. A cancelled upload and an oversized message do not count.
 *
 * <p>On a server, each call has a {@link breakerd.RequestScope} until it ends. gRPC's {@code Context} carries that to gRPC
 * calls on other threads. The agent learns which services the server handles, except health and reflection.
 */
public final class GrpcBreaker implements ClientInterceptor, ServerInterceptor {
  private final BreakerClient client;
  private final BiFunction<Channel, MethodDescriptor<?, ?>, String> name;
  private final AtomicLong warnedMinute = new AtomicLong(Long.MIN_VALUE);

  /** Names each call after its gRPC service, such as {@code shop.Payments}. For a wait, pass {@link BreakerClient#withWait}. */
  public GrpcBreaker(BreakerClient client) {
    this(client, (channel, method) -> serviceOf(method));
  }

  /** Names the service of each outgoing call with a function. If that throws or returns null, the default applies. */
  public GrpcBreaker(BreakerClient client, BiFunction<Channel, MethodDescriptor<?, ?>, String> name) {
    this.client = Objects.requireNonNull(client);
    this.name = Objects.requireNonNull(name);
  }

  @Override
  public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    return new GuardedCall<>(client.service(serviceName(next, method)), method, options, next);
  }

  @Override
  public <Q, R> ServerCall.Listener<Q> interceptCall(ServerCall<Q, R> call, Metadata headers, ServerCallHandler<Q, R> next) {
    String service = serviceOf(call.getMethodDescriptor());
    if (!service.startsWith("grpc.health.") && !service.startsWith("grpc.reflection.")) {
      client.serves(service);
    }
    return new ServedCall<Q>().start(call, headers, next);
  }

  private String serviceName(Channel channel, MethodDescriptor<?, ?> method) {
    try {
      return Objects.requireNonNull(name.apply(channel, method), "the function has returned null");
    } catch (RuntimeException error) {
      long minute = TimeUnit.NANOSECONDS.toMinutes(System.nanoTime());
      if (warnedMinute.getAndSet(minute) != minute) {
        System.getLogger("breakerd").log(Level.WARNING, "breakerd cannot name a call's service, so it uses gRPC's name", error);
      }
      return serviceOf(method);
    }
  }

  private static String serviceOf(MethodDescriptor<?, ?> method) {
    return Objects.requireNonNullElse(method.getServiceName(), method.getFullMethodName());
  }
}
