package breakerd.grpc;

import io.grpc.ClientCall;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.Status.Code;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ServerCalls;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;

/** Calls and servers on the loopback interface whose messages are plain text. */
final class TextCalls {
  private static final MethodDescriptor.Marshaller<String> TEXT = new MethodDescriptor.Marshaller<>() {
    @Override
    public InputStream stream(String text) {
      return new ByteArrayInputStream(text.getBytes(StandardCharsets.UTF_8));
    }

    @Override
    public String parse(InputStream bytes) {
      try {
        return new String(bytes.readAllBytes(), StandardCharsets.UTF_8);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }
  };

  private TextCalls() {}

  /** All that a caller sees. */
  static final class Reply extends ClientCall.Listener<String> {
    final List<String> messages = new CopyOnWriteArrayList<>();
    final List<String> metadata = new CopyOnWriteArrayList<>();
    final CompletableFuture<Void> ready = new CompletableFuture<>();
    final CompletableFuture<Status> status = new CompletableFuture<>();
    volatile String closingThread;

    @Override
    public void onReady() {
      ready.complete(null);
    }

    @Override
    public void onHeaders(Metadata headers) {
      metadata.add(headers.toString());
    }

    @Override
    public void onMessage(String message) {
      messages.add(message);
    }

    @Override
    public void onClose(Status ending, Metadata trailers) {
      metadata.add(trailers.toString());
      closingThread = Thread.currentThread().getName();
      status.complete(ending);
    }

    Code code() {
      return status.join().getCode();
    }
  }

  static MethodDescriptor<String, String> method(String name, MethodType type) {
    return MethodDescriptor.newBuilder(TEXT, TEXT).setFullMethodName(name).setType(type).build();
  }

  static Reply open(ClientCall<String, String> call) {
    Reply reply = new Reply();
    call.start(reply, new Metadata());
    call.request(Integer.MAX_VALUE);
    return reply;
  }

  static Reply send(ClientCall<String, String> call, String text) {
    Reply reply = open(call);
    call.sendMessage(text);
    call.halfClose();
    return reply;
  }

  static NettyServerBuilder server(ServerCalls.ServerStreamingMethod<String, String> handler, String... methods) {
    NettyServerBuilder builder = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0));
    for (String name : methods) {
      MethodDescriptor<String, String> method = method(name, MethodType.SERVER_STREAMING);
      builder.addService(ServerServiceDefinition.builder(method.getServiceName())
          .addMethod(method, ServerCalls.asyncServerStreamingCall(handler)).build());
    }
    return builder;
  }

  static ManagedChannelBuilder<?> channel(String target) {
    return ManagedChannelBuilder.forTarget(target).usePlaintext().proxyDetector(address -> null);
  }
}
