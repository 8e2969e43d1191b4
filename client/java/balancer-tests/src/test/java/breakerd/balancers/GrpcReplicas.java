package breakerd.balancers;

import static breakerd.testing.Conditions.DEADLINE;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;

import breakerd.grpc.GrpcBreaker;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.EquivalentAddressGroup;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.Server;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.io.TempDir;

/** An agent, two replicas, and a channel with the policy {@code breakerd}. */
abstract class GrpcReplicas {
  static final long PATIENT_MILLIS = DEADLINE.toMillis();
  private static final MethodDescriptor.Marshaller<String> EMPTY = new MethodDescriptor.Marshaller<>() {
    @Override
    public InputStream stream(String message) {
      return InputStream.nullInputStream();
    }

    @Override
    public String parse(InputStream bytes) {
      return "";
    }
  };

  private static final MethodDescriptor<String, String> GET =
      MethodDescriptor.newBuilder(EMPTY, EMPTY).setFullMethodName("shop.Stock/Get").setType(MethodType.UNARY).build();

  private final Resolver resolver = new Resolver();
  Host host;
  Replica healthy;
  Replica sick;
  ManagedChannel plain;
  Channel guarded;

  static final class Replica {
    final AtomicInteger calls = new AtomicInteger();
    final Server server;
    volatile Consumer<StreamObserver<String>> answer = response -> {
      response.onNext("");
      response.onCompleted();
    };

    Replica() throws IOException {
      server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
          .addService(ServerServiceDefinition.builder("shop.Stock").addMethod(GET, ServerCalls.asyncUnaryCall((request, out) -> {
            calls.incrementAndGet();
            answer.accept(out);
          })).build()).build().start();
    }

    void freeze() {
      answer = response -> {};
    }

    String endpoint() {
      return "shop.Stock/127.0.0.1:" + server.getPort();
    }
  }

  private final class Resolver extends NameResolverProvider {
    @Override
    protected boolean isAvailable() {
      return true;
    }

    @Override
    protected int priority() {
      return 0;
    }

    @Override
    public String getDefaultScheme() {
      return "replicas";
    }

    @Override
    public NameResolver newNameResolver(URI target, NameResolver.Args arguments) {
      return new NameResolver() {
        @Override
        public String getServiceAuthority() {
          return "localhost";
        }

        @Override
        @SuppressWarnings("deprecation") // gRPC 1.60 lacks the successor of setAddresses.
        public void start(Listener2 listener) {
          listener.onResult(ResolutionResult.newBuilder().setAddresses(Stream.of(healthy, sick)
              .map(replica -> new EquivalentAddressGroup(replica.server.getListenSockets().get(0))).toList()).build());
        }

        @Override
        public void shutdown() {}
      };
    }
  }

  @BeforeEach
  void start(@TempDir Path directory) throws IOException {
    host = new Host(directory, "services: {impatient: {circuit_breaker: {timeout: 100ms}}}");
    healthy = new Replica();
    sick = new Replica();
    NameResolverRegistry.getDefaultRegistry().register(resolver);
    Map<String, ?> retry = Map.of("maxAttempts", 2.0, "initialBackoff", "0.001s", "maxBackoff", "0.001s",
        "backoffMultiplier", 1.0, "retryableStatusCodes", List.of("UNAVAILABLE"));
    plain = ManagedChannelBuilder.forTarget("replicas:///stock").usePlaintext().defaultLoadBalancingPolicy("breakerd")
        .defaultServiceConfig(Map.of("methodConfig", List.of(Map.of("name", List.of(Map.of()), "retryPolicy", retry)))).build();
    guarded = ClientInterceptors.intercept(plain, new GrpcBreaker(host.client));
    await().atMost(DEADLINE)
        .until(() -> call(plain, MethodType.UNARY, PATIENT_MILLIS).isOk() && sick.calls.get() * healthy.calls.get() > 0);
  }

  @AfterEach
  void stop() throws InterruptedException {
    host.stop();
    plain.shutdownNow();
    healthy.server.shutdownNow();
    sick.server.shutdownNow();
    NameResolverRegistry.getDefaultRegistry().deregister(resolver);
  }

  static Status call(Channel channel, MethodType type, long millis) {
    try {
      CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(millis, TimeUnit.MILLISECONDS);
      ClientCalls.blockingUnaryCall(channel, GET.toBuilder().setType(type).build(), options, "");
      return Status.OK;
    } catch (StatusRuntimeException error) {
      return error.getStatus();
    }
  }

  int callsAtSick(int calls, Runnable call) {
    sick.calls.set(0);
    IntStream.range(0, calls).forEach(index -> call.run());
    return sick.calls.get();
  }

  void succeed() {
    assertEquals(Status.OK, call(guarded, MethodType.UNARY, PATIENT_MILLIS));
  }
}
