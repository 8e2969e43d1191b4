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
 * Guards the calls of a channel, and marks the requests of a server. Pass it to the {@code intercept} method of the channel's
 * or the server's builder.
 *
 * <p>On a channel, add this interceptor first, so that it runs last. It then sees the deadlines and retries of the other
 * interceptors, and those interceptors keep running on the caller's thread. This interceptor never blocks. A deadline or a
 * cancellation ends the wait for a permit. A rejection has the status {@code UNAVAILABLE}, with the
 * {@link breakerd.RejectedException} as its cause.
 *
 * <p>Finish your calls before you shut a channel down. Those that still wait for a permit or an earlier interceptor fail with
 * {@code UNAVAILABLE}, and do not count against the service.
 *
 * <p>A stream may never end, so it counts as a success if it is still open a second after its headers have arrived. Its latency
 * is the time until the headers. The policy's timeout applies only to unary calls. A cancelled upload and an oversized message
 * do not count.
 *
 * <p>On a server, each call has a {@link breakerd.RequestScope} until it ends. gRPC's {@code Context} carries the scope to gRPC
 * calls on other threads. The agent learns which services the server handles, except health and reflection.
 */
public final class GrpcBreaker implements ClientInterceptor, ServerInterceptor {
  private final BreakerClient client;
  private final BiFunction<Channel, MethodDescriptor<?, ?>, String> name;
  private final AtomicLong warnedMinute = new AtomicLong(Long.MIN_VALUE);

  /**
   * Creates an interceptor that uses each call's gRPC service name, such as {@code shop.Payments}, as the service. To let calls
   * wait for a permit, pass a client from {@link BreakerClient#withWait}.
   */
  public GrpcBreaker(BreakerClient client) {
    this(client, (channel, method) -> serviceOf(method));
  }

  /**
   * Creates an interceptor that gets the service name of each outgoing call from a function. If the function throws or returns
   * null, the gRPC service name is used.
   */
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
