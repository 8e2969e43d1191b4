package breakerd.httpclient5;

import breakerd.internal.http.HttpBalancer;
import breakerd.internal.http.HttpCall;
import java.io.IOException;
import org.apache.hc.client5.http.classic.ExecChain;
import org.apache.hc.client5.http.classic.ExecChainHandler;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.util.Timeout;

/** Opens the connection of a test. It replaces the one that the request has leased, so the pool's limits hold. */
record TestConnector(HttpBalancer balancer) implements ExecChainHandler {
  @Override
  public ClassicHttpResponse execute(ClassicHttpRequest request, ExecChain.Scope scope, ExecChain chain)
      throws IOException, HttpException {
    HttpCall call = HttpCall.current();
    if (call != null && scope.route.getProxyHost() == null && !scope.execRuntime.isEndpointAcquired()
        && balancer.reserveTest(call)) {
      // A new state makes the manager of a single connection replace that, which it could not close a second time.
      scope.execRuntime.acquireEndpoint(scope.exchangeId, scope.route, new Object(), scope.clientContext);
      if (scope.execRuntime.isEndpointConnected()) {
        scope.execRuntime.disconnectEndpoint();
      }
      connect(scope, call);
    }
    return chain.proceed(request, scope);
  }

  /** Only a deprecated setting gives one request its own connect timeout. After a failure, the client leases as usual. */
  @SuppressWarnings("deprecation")
  private static void connect(ExecChain.Scope scope, HttpCall call) throws IOException {
    RequestConfig usual = scope.clientContext.getRequestConfig();
    scope.clientContext.setRequestConfig(
        RequestConfig.copy(usual).setConnectTimeout(Timeout.ofMilliseconds(HttpBalancer.TEST_CONNECT_MILLIS)).build());
    try {
      scope.execRuntime.connectEndpoint(scope.clientContext);
    } catch (IOException error) {
      scope.execRuntime.discardEndpoint();
      if (scope.execRuntime.isExecutionAborted()) {
        throw error;
      }
      call.failTest(error);
    } finally {
      scope.clientContext.setRequestConfig(usual);
    }
  }
}
