package breakerd.grpc;

import io.grpc.CallOptions;
import io.grpc.HttpConnectProxiedSocketAddress;
import io.grpc.LoadBalancer.PickResult;
import io.grpc.LoadBalancer.PickSubchannelArgs;
import io.grpc.LoadBalancer.SubchannelPicker;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Pattern;

/** Lists the endpoints of a round-robin picker, under the names that they have in the other languages. */
final class ReadyEndpoints {
  private static final Pattern ZERO_GROUPS = Pattern.compile("(^|:)0(:0)+(:|$)");

  /** Round robin does not look at the call. */
  private static final PickSubchannelArgs ANY_CALL = new PickSubchannelArgs() {
    @Override
    public CallOptions getCallOptions() {
      return CallOptions.DEFAULT;
    }

    @Override
    public Metadata getHeaders() {
      return new Metadata();
    }

    @Override
    public MethodDescriptor<?, ?> getMethodDescriptor() {
      return null;
    }
  };

  private ReadyEndpoints() {}

  /** Takes the picker through one round. It must run in the channel's synchronization context. */
  static Map<String, PickResult> of(SubchannelPicker roundRobin, int endpoints) {
    Map<String, PickResult> ready = new HashMap<>();
    for (int turn = 0; turn < endpoints; turn++) {
      PickResult result = roundRobin.pickSubchannel(ANY_CALL);
      if (result.getSubchannel() != null) {
        ready.put(nameOf(result.getSubchannel().getAllAddresses().get(0).getAddresses().get(0)), result);
      }
    }
    return ready;
  }

  static String nameOf(SocketAddress address) {
    if (address instanceof HttpConnectProxiedSocketAddress proxied) {
      return nameOf(proxied.getTargetAddress());
    } else if (address instanceof InetSocketAddress socket) {
      String host = socket.isUnresolved() ? socket.getHostString() : socket.getAddress().getHostAddress();
      return (host.contains(":") ? "[" + shortened(host) + "]" : host) + ":" + socket.getPort();
    }
    return address.toString();
  }

  /** Omits the longest run of zeros from an IPv6 address. */
  private static String shortened(String host) {
    return ZERO_GROUPS.matcher(host).results().max(Comparator.comparingInt(run -> run.group().replace(":", "").length()))
        .map(run -> host.substring(0, run.start()) + "::" + host.substring(run.end())).orElse(host);
  }
}
