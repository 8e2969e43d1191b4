package breakerd.okhttp;

import breakerd.BreakerClient;
import breakerd.EnclosingGuards;
import breakerd.Outcome;
import breakerd.RejectedException;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpTarget;
import java.io.IOException;
import java.net.ConnectException;
import java.net.HttpURLConnection;
import java.net.ProtocolException;
import java.util.function.Function;
import okhttp3.Call;
import okhttp3.HttpUrl;
import okhttp3.Interceptor.Chain;
import okhttp3.Request;
import okhttp3.Response;

/**
 * The interceptors of one guarded client.
 *
 * @param name is null if each host is a service
 */
record Guard(BreakerClient client, Function<Request, String> name, boolean balances, boolean hasCache) {
  /** Carries a rejection through OkHttp, which retries no exception of this type. */
  private static final class NotRetried extends ProtocolException {
    private static final long serialVersionUID = 1L;

    NotRetried(RejectedException rejected) {
      super(rejected.getMessage());
      initCause(rejected);
    }
  }

  /** The application interceptor. */
  Response call(Chain chain) throws IOException {
    try {
      EnclosingGuards creators = CreatorsGuards.take(chain.call());
      return creators == null ? send(chain) : creators.run(() -> send(chain));
    } catch (RejectedException rejected) {
      return answerRejected(chain, rejected);
    } catch (NotRetried redirected) {
      return answerRejected(chain, (RejectedException) redirected.getCause());
    }
  }

  /** The first network interceptor. */
  Response request(Chain chain) throws IOException {
    HttpCall call = HttpCall.current();
    if (call == null) {
      return chain.proceed(chain.request());
    }
    if (balances) {
      Connections.noteConnected(chain.connection(), call);
    }
    try {
      call.enter(targetOf(chain.request()));
    } catch (RejectedException rejected) {
      throw new NotRetried(rejected);
    }
    call.awaitService();
    Response response = balances ? Connections.exchange(chain, call) : chain.proceed(chain.request());
    call.noteResponse();
    HttpUrl location = response.isRedirect() ? chain.request().url().resolve(response.header("Location", "")) : null;
    if (location != null) {
      call.expect(targetOf(chain.request().newBuilder().url(location).build()));
    } else if (response.code() == HttpURLConnection.HTTP_UNAUTHORIZED || response.code() == HttpURLConnection.HTTP_PROXY_AUTH) {
      call.awaitCredentials();
    }
    return response;
  }

  private Response send(Chain chain) throws IOException {
    Request request = chain.request();
    HttpCall call = new HttpCall(client, targetOf(request), request.header("Accept"), classifier(chain.call()));
    call.awaitService();
    Response response = call.send(() -> balances ? Connections.send(chain, call) : chain.proceed(request));
    if (response.networkResponse() == null && (response.cacheResponse() != null || request.cacheControl().onlyIfCached())) {
      call.cancel();
      return response;
    }
    return call.answer(response.code(), response::header, Bodies.hasBody(response))
        .map(watch -> Bodies.observed(response, watch)).orElse(response);
  }

  private Response answerRejected(Chain chain, RejectedException rejected) throws IOException {
    if (hasCache && chain.request().method().equals("GET")) {
      Response cached = chain.proceed(chain.request().newBuilder().addHeader("Cache-Control", "only-if-cached").build());
      if (cached.cacheResponse() != null) {
        return cached;
      }
      cached.close();
    }
    // Any other exception than an IOException would end the thread of an enqueued call.
    throw (ConnectException) new ConnectException(rejected.getMessage()).initCause(rejected);
  }

  private HttpTarget targetOf(Request request) {
    HttpTarget target = HttpTarget.of(request.url().scheme(), request.url().host(), request.url().port());
    return name == null ? target : target.named(() -> name.apply(request));
  }

  /** An interceptor sees {@code callTimeout} as a cancellation. Its timer starts a little before the guard does. */
  private static Function<Throwable, Outcome> classifier(Call call) {
    long began = System.nanoTime();
    long timeoutNanos = call.timeout().timeoutNanos();
    return error -> {
      boolean hasExpired = timeoutNanos > 0 && System.nanoTime() - began >= 0.9 * timeoutNanos;
      return !call.isCanceled() ? Outcome.ofException(error) : hasExpired ? Outcome.TIMEOUT : Outcome.ABANDONED;
    };
  }
}
