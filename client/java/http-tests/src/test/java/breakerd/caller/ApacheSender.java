package breakerd.caller;

import breakerd.httpclient5.HttpClientBreaker;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.URI;
import java.util.Map;
import org.apache.hc.client5.http.SystemDefaultDnsResolver;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;
import org.apache.hc.client5.http.config.ConnectionConfig;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.client5.http.config.TlsConfig;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManager;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.HttpRequest;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.InputStreamEntity;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.net.URIBuilder;
import org.apache.hc.core5.util.Timeout;

/** Sends with Apache's classic client. */
final class ApacheSender extends Sender {
  /** That of this thread's call. The timeouts for connecting belong to the pool, and not to a request. */
  private static final ThreadLocal<Timeout> TIMEOUT = new ThreadLocal<>();

  private final PoolingHttpClientConnectionManager pool;
  private final CloseableHttpClient shared;

  /** All versions have this way to set up TLS, and the recent ones deprecate it. */
  @SuppressWarnings("deprecation")
  ApacheSender(Map<String, String> settings) throws IOException {
    super(settings);
    HttpClientBreaker breaker = breaker();
    pool = PoolingHttpClientConnectionManagerBuilder.create().setMaxConnTotal(IDLE_MAX)
        .setMaxConnPerRoute(settings.containsKey("pool") ? Integer.parseInt(settings.get("pool")) : IDLE_MAX)
        .setDnsResolver(client == null ? null : breaker.resolver(new SystemDefaultDnsResolver()))
        .setConnectionConfigResolver(route -> ConnectionConfig.custom().setConnectTimeout(TIMEOUT.get()).build())
        .setTlsConfigResolver(host -> TlsConfig.custom().setHandshakeTimeout(TIMEOUT.get()).build())
        .setSSLSocketFactory(new org.apache.hc.client5.http.ssl.SSLConnectionSocketFactory(trust.sslContext())).build();
    shared = build(breaker);
  }

  @Override
  Reply send(Order order) throws IOException {
    Timeout timeout = Timeout.of(order.timeout());
    TIMEOUT.set(timeout);
    HttpUriRequestBase request = new HttpUriRequestBase(order.upload() == null ? "GET" : "POST", URI.create(order.url()));
    request.setConfig(RequestConfig.custom().setConnectionRequestTimeout(timeout).setResponseTimeout(timeout).build());
    if (order.upload() != null) {
      request.setEntity(order.isOneShot() ? new InputStreamEntity(new ByteArrayInputStream(order.upload()), null)
          : new ByteArrayEntity(order.upload(), null));
    }
    order.started().accept(request::cancel);
    ClassicHttpResponse response = (is("guard", "each") ? build(breaker()) : shared).executeOpen(null, request, null);
    return new Reply(response.getCode(), response.getEntity().getContent(), response);
  }

  @Override
  void close() {
    pool.close(CloseMode.IMMEDIATE);
  }

  private HttpClientBreaker breaker() {
    HttpClientBreaker breaker =
        is("named", "1") ? new HttpClientBreaker(client, ApacheSender::serviceOf) : new HttpClientBreaker(client);
    return is("mode", "balanced") ? breaker.balance() : breaker;
  }

  private CloseableHttpClient build(HttpClientBreaker breaker) {
    HttpClientBuilder plain = HttpClients.custom().setConnectionManager(pool).setConnectionManagerShared(true);
    HttpClientBuilder builder = client == null ? plain : breaker.guard(plain);
    if (is("hook", "errors")) {
      builder.addExecInterceptorLast("errors", (request, scope, chain) -> {
        try {
          return chain.proceed(request, scope);
        } catch (RuntimeException error) {
          throw new IOException(error);
        }
      });
    } else if (is("hook", "bodies")) {
      builder.addRequestInterceptorLast((request, entity, context) -> {
        // The client calls every entity repeatable until it has been read.
        if (request instanceof ClassicHttpRequest classic && classic.getEntity() != null && !classic.getEntity().isStreaming()) {
          classic.getEntity().writeTo(OutputStream.nullOutputStream());
        }
      });
    }
    return builder.build();
  }

  private static String serviceOf(HttpRequest request) {
    return new URIBuilder(URI.create(request.getPath())).getFirstQueryParam("service").getValue();
  }
}
