package breakerd.grpc;

import breakerd.BreakerClient;
import breakerd.RejectedException;
import breakerd.grpc.TextCalls.Reply;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptors;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.ClientCalls;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** The program that the gRPC conformance suite drives. It prints one line for each command. */
public final class Conformance {
  private static final Map<String, MethodType> KINDS = Map.of("unary", MethodType.UNARY, "server", MethodType.SERVER_STREAMING,
      "client", MethodType.CLIENT_STREAMING, "bidi", MethodType.BIDI_STREAMING);

  private final BreakerClient client = BreakerClient.create(new BreakerClient.Options(null, Duration.ofSeconds(10), null));
  private final Map<String, Channel> channels = new HashMap<>();

  private Conformance() {}

  public static void main(String[] arguments) throws IOException {
    Conformance program = new Conformance();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] words = line.split(" ", 8);
      System.out.println(words[0].equals("serve") ? program.serve(words[1]) : program.call(words));
    }
    System.exit(0);
  }

  private Channel guarded(String address, long waitMillis) {
    return ClientInterceptors.intercept(channels.computeIfAbsent(address, target -> TextCalls.channel(target).build()),
        new GrpcBreaker(client.withWait(Duration.ofMillis(waitMillis))));
  }

  private String call(String[] words) {
    Channel channel = guarded(words[1], Long.parseLong(words[5]));
    long deadline = Long.parseLong(words[4]);
    long cancel = Long.parseLong(words[6]);
    ClientCall<String, String> call = channel.newCall(TextCalls.method(words[2].substring(1), KINDS.get(words[3])),
        deadline == 0 ? CallOptions.DEFAULT : CallOptions.DEFAULT.withDeadlineAfter(deadline, TimeUnit.MILLISECONDS));
    Reply reply = TextCalls.send(call, words[7]);
    if (cancel > 0) {
      CompletableFuture.delayedExecutor(cancel, TimeUnit.MILLISECONDS).execute(() -> call.cancel("cancelled", null));
    }
    String rejection = reply.status.join().getCause() instanceof RejectedException rejected ? rejected.code() : "-";
    client.flush();
    return reply.code().value() + " " + reply.messages.size() + " " + rejection;
  }

  private int serve(String address) throws IOException {
    Channel stock = guarded(address, 0);
    MethodDescriptor<String, String> get = TextCalls.method("shop.Stock/Get", MethodType.UNARY);
    return TextCalls.server((request, response) -> {
      try {
        ClientCalls.blockingUnaryCall(stock, get, CallOptions.DEFAULT, request);
        response.onNext(ClientCalls.blockingUnaryCall(stock, get, CallOptions.DEFAULT, request));
        response.onCompleted();
      } catch (StatusRuntimeException error) {
        response.onError(error);
      }
    }, "shop.Orders/Get", "grpc.health.v1.Health/Check").intercept(new GrpcBreaker(client)).build().start().getPort();
  }
}
