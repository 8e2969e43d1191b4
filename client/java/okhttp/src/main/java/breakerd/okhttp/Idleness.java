package breakerd.okhttp;

import breakerd.internal.http.HttpCall;
import java.io.IOException;
import java.net.ProtocolException;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.regex.Pattern;
import okhttp3.Connection;
import okhttp3.Interceptor.Chain;
import okhttp3.Response;

/** Follows the calls on one connection, to recognize those that fail because it has died while it was idle. */
final class Idleness {
  /** It is static, because several guarded clients may share a pool. */
  private static final Map<Connection, Idleness> CONNECTIONS = Collections.synchronizedMap(new WeakHashMap<>());

  /** OkHttp gives these two codes to the streams of a connection that ends. Any other comes from a live server. */
  private static final Pattern RESET_BY_SERVER = Pattern.compile("stream was reset: (?!CANCEL|REFUSED_STREAM)");

  private int calls;
  private long idleSince = System.nanoTime();

  /** Whether it has delivered no response since it was idle. */
  private boolean isUnproven;

  /** When it first failed a call since then, or null. */
  private Long failedAt;

  /** A network interceptor. It follows those of the application, whose exceptions say nothing about the connection. */
  static Response observe(Chain chain) throws IOException {
    HttpCall call = HttpCall.current();
    Idleness connection = CONNECTIONS.computeIfAbsent(chain.connection(), key -> new Idleness());
    connection.begin();
    Response response;
    try {
      response = chain.proceed(chain.request());
    } catch (Throwable error) {
      if (connection.fail() && call != null && error instanceof IOException lost && isLostConnection(lost)) {
        call.blameIdleConnection(lost);
      }
      throw error;
    }
    connection.answer();
    return Bodies.whenEnded(response, connection::end);
  }

  private static boolean isLostConnection(IOException error) {
    return !(error instanceof ProtocolException) && !RESET_BY_SERVER.matcher(String.valueOf(error.getMessage())).lookingAt();
  }

  private synchronized void begin() {
    long now = System.nanoTime();
    if (calls == 0 && now - idleSince >= HttpCall.IDLE_NANOS) {
      isUnproven = true;
      failedAt = null;
    } else if (failedAt != null && now - failedAt >= HttpCall.IDLE_NANOS) {
      // A dead connection gets no call this late, so it is the server that cancels the streams.
      isUnproven = false;
    }
    calls++;
  }

  private synchronized void answer() {
    isUnproven = false;
  }

  /** Ends a call without a response, and returns whether the connection may have died while it was idle. */
  private synchronized boolean fail() {
    end();
    if (isUnproven && failedAt == null) {
      failedAt = idleSince;
    }
    return isUnproven;
  }

  private synchronized void end() {
    calls--;
    idleSince = System.nanoTime();
  }
}
