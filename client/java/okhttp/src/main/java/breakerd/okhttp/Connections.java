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
import java.util.concurrent.TimeUnit;
import java.util.stream.LongStream;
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
  private final HttpCall guarded;
  private boolean hasLookedUp;
  private boolean hasConnected;

  /** The latest answer that the call has got. The objects are its own, so a connection's route shows who has opened it. */
  private List<InetAddress> answer = List.of();

  /**
   * OkHttp shares connections only between clients with equal resolvers. So all balanced copies do, and no others. While a thread
   * connects for a test, no resolver is equal for it. It then gets a new connection, and the kept ones serve the other calls.
   */
  private record OrderedDns(Dns resolver) implements Dns {
    @Override
    public List<InetAddress> lookup(String host) throws UnknownHostException {
      Connections own = CURRENT.get();
      return own == null ? resolver.lookup(host) : own.lookup(resolver, host);
    }

    @Override
    public boolean equals(Object other) {
      Connections own = CURRENT.get();
      return other instanceof OrderedDns ordered && resolver.equals(ordered.resolver) && (own == null || !own.connectsForTest());
    }

    @Override
    public int hashCode() {
      return resolver.hashCode();
    }
  }

  private Connections(Call call, HttpCall guarded) {
    this.call = call;
    this.guarded = guarded;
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
    Connections own = INTERNALS.knows(chain.call(), null) ? new Connections(chain.call(), call) : null;
    CURRENT.set(own);
    try {
      return own == null ? chain.proceed(chain.request()) : own.proceed(chain);
    } catch (IOException error) {
      // OkHttp attaches the errors of its further attempts. A timeout of the whole call may have left some addresses untried.
      call.reportUnreachable(error, 1 + error.getSuppressed().length);
      throw error;
    } finally {
      CURRENT.set(enclosing);
    }
  }

  /** Takes a request's connection. If it is new, the addresses before its own have failed or have lost their race. */
  static void noteConnected(Connection connection, HttpCall call) {
    Connections own = CURRENT.get();
    if (own == null) {
      return;
    }
    own.hasConnected = true;
    InetAddress address = connection.route().socketAddress().getAddress();
    if (own.answer.stream().anyMatch(each -> each == address)) {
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

  /** A test that gets no connection has sent nothing, and must not fail a call that a kept connection could carry. */
  private Response proceed(Chain chain) throws IOException {
    try {
      return (BALANCER.reserveTest(guarded) ? withTestTimeout(chain) : chain).proceed(chain.request());
    } catch (IOException error) {
      if (!hasLookedUp || !connectsForTest() || call.isCanceled()) {
        throw error;
      }
      guarded.failTest(error);
      return chain.proceed(chain.request());
    }
  }

  private boolean connectsForTest() {
    return guarded.isTesting() && !hasConnected;
  }

  /** OkHttp's timeouts are zero if there is none. */
  private Chain withTestTimeout(Chain chain) {
    long ofCall = TimeUnit.NANOSECONDS.toMillis(call.timeout().timeoutNanos()) / 3;
    long millis = LongStream.of(chain.connectTimeoutMillis(), ofCall).filter(each -> each > 0)
        .reduce(HttpBalancer.TEST_CONNECT_MILLIS, Math::min);
    return chain.withConnectTimeout((int) millis, TimeUnit.MILLISECONDS);
  }

  private List<InetAddress> lookup(Dns resolver, String host) throws UnknownHostException {
    hasLookedUp = true;
    List<InetAddress> ordered = BALANCER.order(host, resolver.lookup(host));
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
