package breakerd.okhttp;

import breakerd.internal.http.HttpBalancer;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpExchange;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import okhttp3.Connection;
import okhttp3.Dns;
import okhttp3.Interceptor;
import okhttp3.Protocol;
import okhttp3.Request;
import okhttp3.Response;
import okio.Buffer;
import okio.ForwardingSource;

/**
 * Retires OkHttp's connections. OkHttp has no hook for that, and returns a connection to its pool while the body is being read.
 * So the next call that takes a retired connection closes it, and starts again. If that call has already sent a request, or
 * others still use the connection, it sends {@code Connection: close} instead, and OkHttp lets the connection drain.
 *
 * <p><b>Invariant:</b> a connection is closed only while no other call uses it, and no request is sent twice.
 */
final class Connections implements Interceptor {
  private static final int CLOSED = -1;

  private final HttpBalancer balancer = new HttpBalancer();

  private final ThreadLocal<Sending> sending = new ThreadLocal<>();

  /** The calls on each HTTP/2 connection, or {@link #CLOSED}. */
  private final Map<Connection, Integer> users = new WeakHashMap<>();

  /** The calls that may take a connection for a redirect or a retry. They could not start again if it were closed. */
  private final Set<Sending> continuing = ConcurrentHashMap.newKeySet();

  private static final class Sending {
    /** The connection of the latest request. It is null until one has been sent. */
    Connection last;
  }

  /** It is unchecked, so that it passes OkHttp's own retries, which may be off or used up. */
  private static final class Restart extends RuntimeException {
    private static final long serialVersionUID = 1L;

    Restart() {
      super("breakerd has retired the connection before the request was sent", null, false, false);
    }
  }

  /** OkHttp shares connections only between clients with equal resolvers, so no unguarded client uses ours. */
  private record OrderedDns(HttpBalancer balancer, Dns resolver) implements Dns {
    @Override
    public List<InetAddress> lookup(String host) throws UnknownHostException {
      return balancer.order(host, resolver.lookup(host));
    }
  }

  Dns around(Dns resolver) {
    return new OrderedDns(balancer, resolver);
  }

  /** Each restart removes a connection from the pool, and a new one is never retired before its first request. */
  Response send(Chain chain) throws IOException {
    Sending enclosing = sending.get();
    Sending own = new Sending();
    sending.set(own);
    try {
      return chain.proceed(chain.request());
    } catch (Restart retired) {
      return send(chain);
    } finally {
      continuing.remove(own);
      sending.set(enclosing);
    }
  }

  @Override
  public Response intercept(Chain chain) throws IOException {
    Sending own = sending.get();
    if (own == null) {
      // A later interceptor has moved the call to another thread, so its end is unknown.
      join(chain.connection(), false);
      return chain.proceed(chain.request());
    }
    try {
      if (chain.connection().route().proxy().type() == Proxy.Type.DIRECT) {
        return exchange(chain, own);
      }
      balancer.noteProxy();
      return chain.proceed(chain.request());
    } finally {
      own.last = chain.connection();
      continuing.add(own);
    }
  }

  private Response exchange(Chain chain, Sending own) throws IOException {
    Connection connection = chain.connection();
    boolean isMultiplexed = connection.protocol() == Protocol.HTTP_2 || connection.protocol() == Protocol.H2_PRIOR_KNOWLEDGE;
    HttpExchange exchange = balancer.exchange(HttpCall.current(), connection, connection.route().socketAddress(), isMultiplexed);
    // A retry or a redirect stays on its own connection, and leaves the retirement to the next call.
    boolean isRetired = connection != own.last && exchange.isRetired();
    boolean mayClose = isRetired && own.last == null;
    if (isMultiplexed && !join(connection, mayClose) && own.last == null) {
      throw new Restart();
    } else if (!isMultiplexed && mayClose) {
      close(connection.socket());
      throw new Restart();
    }
    continuing.remove(own);
    Request request = isRetired ? chain.request().newBuilder().header("Connection", "close").build() : chain.request();
    // The upload of a duplex call can outlive its response, so its connection is only ever drained.
    boolean leaves = isMultiplexed && (request.body() == null || !request.body().isDuplex());
    AtomicBoolean hasLeft = new AtomicBoolean(!leaves);
    exchange.begin(System.nanoTime());
    try {
      Response response = chain.proceed(request);
      exchange.answer(response.code(), response::header);
      return leaves ? releasing(response, connection.socket(), () -> leave(connection, hasLeft)) : response;
    } catch (Throwable error) {
      exchange.fail(error);
      leave(connection, hasLeft);
      throw error;
    }
  }

  /** Counts a call on an HTTP/2 connection. Returns false instead if this call or an earlier one has closed it. */
  private synchronized boolean join(Connection connection, boolean mayClose) {
    int count = users.getOrDefault(connection, 0);
    if (count == 0 && mayClose && continuing.isEmpty() && connection.route().address().dns() instanceof OrderedDns) {
      close(connection.socket());
      count = CLOSED;
    }
    users.put(connection, count == CLOSED ? CLOSED : count + 1);
    return count != CLOSED;
  }

  private void leave(Connection connection, AtomicBoolean hasLeft) {
    if (!hasLeft.getAndSet(true)) {
      synchronized (this) {
        users.computeIfPresent(connection, (key, count) -> count == CLOSED ? CLOSED : count - 1);
      }
    }
  }

  private static void close(Socket socket) {
    try (socket) {
      // TLS would otherwise wait for a frozen peer until the read timeout.
      socket.setSoTimeout(1);
    } catch (IOException broken) {
      System.getLogger("breakerd").log(Level.DEBUG, "a retired connection was already broken", broken);
    }
  }

  private static Response releasing(Response response, Socket socket, Runnable release) {
    if (!Bodies.hasBody(response)) {
      release.run();
      return response;
    }
    return Bodies.withSource(response, new ForwardingSource(response.body().source()) {
      private long unread = response.body().contentLength();

      @Override
      public long read(Buffer sink, long count) throws IOException {
        try {
          long read = super.read(sink, count);
          unread -= Math.max(read, 0);
          return read;
        } catch (IOException error) {
          // OkHttp closes a drained connection at the last byte of its last body, perhaps before the frame that ends the stream.
          if (unread == 0 && socket.isClosed()) {
            return -1;
          }
          throw error;
        }
      }

      @Override
      public void close() throws IOException {
        try {
          super.close();
        } finally {
          release.run();
        }
      }
    });
  }
}
