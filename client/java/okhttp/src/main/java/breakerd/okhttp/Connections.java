package breakerd.okhttp;

import breakerd.internal.http.HttpBalancer;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpExchange;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.Inet6Address;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.List;
import okhttp3.Call;
import okhttp3.Connection;
import okhttp3.Dns;
import okhttp3.Interceptor.Chain;
import okhttp3.Protocol;
import okhttp3.Response;
import okio.Buffer;
import okio.ForwardingSource;

/**
 * Balances the connections of one call. OkHttp gets all addresses of a name, in the order of their weights, and connects as it
 * always does. So its retries, and its race between address families, stay as they are.
 */
final class Connections {
  private static final HttpBalancer BALANCER = HttpBalancer.ofProcess();
  private static final ThreadLocal<Connections> CURRENT = new ThreadLocal<>();

  /** Null if this OkHttp cannot be balanced. */
  private static final Internals INTERNALS = findInternals();

  private final Call call;

  /** The latest answer that the call has got. The objects are its own, so a connection's route shows who has opened it. */
  private List<InetAddress> answer = List.of();

  /** OkHttp shares connections only between clients with equal resolvers. So all balanced copies do, and no others. */
  private record OrderedDns(Dns resolver) implements Dns {
    @Override
    public List<InetAddress> lookup(String host) throws UnknownHostException {
      List<InetAddress> found = resolver.lookup(host);
      Connections own = CURRENT.get();
      return own == null ? found : own.order(host, found);
    }
  }

  private Connections(Call call) {
    this.call = call;
  }

  static boolean areSupported() {
    return INTERNALS != null;
  }

  static Dns ordered(Dns resolver) {
    return resolver instanceof OrderedDns ? resolver : new OrderedDns(resolver);
  }

  /** Lets OkHttp run a call, and reports the addresses that it has tried in vain. */
  static Response send(Chain chain, HttpCall call) throws IOException {
    Connections enclosing = CURRENT.get();
    CURRENT.set(INTERNALS.knows(chain.call(), null) ? new Connections(chain.call()) : null);
    try {
      return chain.proceed(chain.request());
    } catch (IOException error) {
      // OkHttp attaches the errors of its further attempts. A timeout of the whole call may have left some addresses untried.
      call.reportUnreachable(error, 1 + error.getSuppressed().length);
      throw error;
    } finally {
      CURRENT.set(enclosing);
    }
  }

  /** Reports the addresses before that of a new connection, which have failed or have lost their race. */
  static void reportSkipped(Connection connection, HttpCall call) {
    Connections own = CURRENT.get();
    InetAddress address = connection.route().socketAddress().getAddress();
    if (own != null && own.answer.stream().anyMatch(each -> each == address)) {
      call.reportSkipped(connection.route().socketAddress());
    }
  }

  /** Sends one request on the network, and retires its connection if that is due. */
  static Response exchange(Chain chain, HttpCall call) throws IOException {
    Connection connection = chain.connection();
    if (connection.route().proxy().type() != Proxy.Type.DIRECT) {
      BALANCER.noteProxy();
      return chain.proceed(chain.request());
    } else if (!INTERNALS.knows(chain.call(), connection)) {
      return chain.proceed(chain.request());
    }
    boolean isMultiplexed = connection.protocol() == Protocol.HTTP_2 || connection.protocol() == Protocol.H2_PRIOR_KNOWLEDGE;
    HttpExchange exchange = BALANCER.exchange(call, connection, connection.route().socketAddress(), isMultiplexed);
    exchange.whenRetired(() -> INTERNALS.retire(connection));
    exchange.begin(System.nanoTime());
    try {
      Response response = chain.proceed(chain.request());
      exchange.answer(response.code(), response::header);
      return isMultiplexed && Bodies.hasBody(response) ? endingAtLastByte(response, connection.socket()) : response;
    } catch (Throwable error) {
      exchange.fail(error);
      throw error;
    }
  }

  private List<InetAddress> order(String host, List<InetAddress> found) throws UnknownHostException {
    List<InetAddress> ordered = BALANCER.order(host, found);
    if (ordered.size() < 2) {
      return ordered;
    }
    INTERNALS.forgetFailures(call, route -> route.proxy().type() == Proxy.Type.DIRECT && route.address().url().host().equals(host)
        && route.address().dns() instanceof OrderedDns);
    answer = new ArrayList<>();
    for (InetAddress each : ordered) {
      boolean hasScope = each instanceof Inet6Address scoped && scoped.getScopeId() != 0;
      answer.add(hasScope ? each : InetAddress.getByAddress(host, each.getAddress()));
    }
    return answer;
  }

  /** OkHttp closes a retired connection at the last byte of its last body, perhaps before the frame that ends the stream. */
  private static Response endingAtLastByte(Response response, Socket socket) {
    return Bodies.withSource(response, new ForwardingSource(response.body().source()) {
      private long unread = response.body().contentLength();

      @Override
      public long read(Buffer sink, long count) throws IOException {
        try {
          long read = super.read(sink, count);
          unread -= Math.max(read, 0);
          return read;
        } catch (IOException error) {
          if (unread == 0 && socket.isClosed()) {
            return -1;
          }
          throw error;
        }
      }
    });
  }

  private static Internals findInternals() {
    try {
      return Internals.find();
    } catch (ReflectiveOperationException difference) {
      System.getLogger("breakerd").log(Level.WARNING, "breakerd cannot balance with this OkHttp, and only guards: " + difference);
      return null;
    }
  }
}
