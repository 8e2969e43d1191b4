package breakerd.httpclient5;

import breakerd.internal.http.HttpBalancer;
import breakerd.internal.http.HttpCall;
import breakerd.internal.http.HttpExchange;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Optional;
import org.apache.hc.client5.http.classic.ExecChain;
import org.apache.hc.client5.http.classic.ExecChainHandler;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.EndpointDetails;
import org.apache.hc.core5.http.EntityDetails;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpResponse;
import org.apache.hc.core5.http.HttpResponseInterceptor;
import org.apache.hc.core5.http.message.BasicHeader;
import org.apache.hc.core5.http.protocol.HttpContext;
import org.apache.hc.core5.http.protocol.HttpCoreContext;

/**
 * Retires the client's connections. A reuse strategy of ours would replace the application's, so the response has the header
 * {@code Connection: close} while the client's strategy looks at it. The context shows the connection only once it has been used.
 */
record Connections(HttpBalancer balancer) implements ExecChainHandler, HttpResponseInterceptor {
  private static final Header CLOSE = new BasicHeader("Connection", "close");
  private static final String SENT = "breakerd.sent";
  private static final String RETIRED = "breakerd.retired";

  @Override
  public ClassicHttpResponse execute(ClassicHttpRequest request, ExecChain.Scope scope, ExecChain chain)
      throws IOException, HttpException {
    if (scope.route.getProxyHost() != null) {
      balancer.noteProxy();
      return chain.proceed(request, scope);
    }
    HttpContext context = scope.clientContext;
    context.setAttribute(SENT, System.nanoTime());
    try {
      ClassicHttpResponse response = chain.proceed(request, scope);
      if (context.removeAttribute(RETIRED) != null) {
        response.removeHeader(CLOSE);
      }
      return response;
    } catch (IOException | HttpException error) {
      begin(context).ifPresent(exchange -> exchange.fail(error));
      throw error;
    } finally {
      context.removeAttribute(SENT);
      context.removeAttribute(RETIRED);
    }
  }

  @Override
  public void process(HttpResponse response, EntityDetails entity, HttpContext context) {
    begin(context).ifPresent(exchange -> {
      exchange.answer(response.getCode(), name -> Entities.header(response, name));
      if (exchange.isRetired()) {
        response.addHeader(CLOSE);
        context.setAttribute(RETIRED, true);
      }
    });
  }

  private Optional<HttpExchange> begin(HttpContext context) {
    HttpCall call = HttpCall.current();
    EndpointDetails endpoint = context instanceof HttpCoreContext core ? core.getEndpointDetails() : null;
    if (!(context.removeAttribute(SENT) instanceof Long sent) || call == null || endpoint == null
        || !(endpoint.getRemoteAddress() instanceof InetSocketAddress remote) || remote.isUnresolved()) {
      return Optional.empty();
    }
    HttpExchange exchange = balancer.exchange(call, endpoint, remote, false);
    call.reportSkipped(remote);
    exchange.begin(sent);
    return Optional.of(exchange);
  }
}
