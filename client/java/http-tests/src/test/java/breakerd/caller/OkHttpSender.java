package breakerd.caller;

import breakerd.okhttp.OkHttpBreaker;
import java.io.ByteArrayInputStream;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import okhttp3.Call;
import okhttp3.ConnectionPool;
import okhttp3.Interceptor.Chain;
import okhttp3.MediaType;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.RequestBody;
import okhttp3.Response;
import okio.Buffer;
import okio.BufferedSink;
import okio.Okio;

/** Gives each call its timeouts on a copy of the client, as OkHttp's manual suggests. */
final class OkHttpSender extends Sender {
  private final OkHttpClient shared;

  OkHttpSender(Map<String, String> settings) throws IOException {
    super(settings);
    OkHttpClient plain = new OkHttpClient.Builder().sslSocketFactory(trust.sslSocketFactory(), trust.trustManager())
        .connectionPool(new ConnectionPool(IDLE_MAX, 5, TimeUnit.MINUTES)).retryOnConnectionFailure(!is("resend", "0")).build();
    shared = is("guard", "each") ? plain : guard(plain);
  }

  @Override
  Reply send(Order order) throws IOException {
    OkHttpClient.Builder own = shared.newBuilder()
        .connectTimeout(order.timeout()).readTimeout(order.timeout()).writeTimeout(order.timeout());
    if (is("hook", "errors")) {
      own.addInterceptor(OkHttpSender::failAtForeignErrors);
    } else if (is("hook", "bodies")) {
      own.addNetworkInterceptor(OkHttpSender::logBody);
    }
    Request.Builder request = new Request.Builder().url(order.url());
    if (order.upload() != null) {
      request.post(order.isOneShot() ? oneShot(new ByteArrayInputStream(order.upload())) : RequestBody.create(order.upload()));
    }
    Call call = (is("guard", "each") ? guard(own.build()) : own.build()).newCall(request.build());
    order.started().accept(call::cancel);
    Response response = call.execute();
    return new Reply(response.code(), response.body().byteStream(), response);
  }

  @Override
  void close() throws IOException {
    for (Closeable response : unread) {
      response.close();
    }
    shared.connectionPool().evictAll();
  }

  private OkHttpClient guard(OkHttpClient http) {
    if (client == null) {
      return http;
    }
    OkHttpBreaker breaker = is("named", "1") ? new OkHttpBreaker(client, request -> request.url().queryParameter("service"))
        : new OkHttpBreaker(client);
    return (is("mode", "balanced") ? breaker.balance() : breaker).guard(http);
  }

  private static Response failAtForeignErrors(Chain chain) throws IOException {
    try {
      return chain.proceed(chain.request());
    } catch (RuntimeException error) {
      throw new IOException(error);
    }
  }

  /** It treats the body as OkHttp's own logger does. */
  private static Response logBody(Chain chain) throws IOException {
    RequestBody body = chain.request().body();
    if (body != null && !body.isOneShot()) {
      body.writeTo(new Buffer());
    }
    return chain.proceed(chain.request());
  }

  private static RequestBody oneShot(InputStream source) {
    return new RequestBody() {
      @Override
      public MediaType contentType() {
        return null;
      }

      @Override
      public boolean isOneShot() {
        return true;
      }

      @Override
      public void writeTo(BufferedSink sink) throws IOException {
        sink.writeAll(Okio.source(source));
      }
    };
  }
}
