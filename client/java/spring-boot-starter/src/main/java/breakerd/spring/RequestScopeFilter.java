package breakerd.spring;

import breakerd.RequestScope;
import jakarta.servlet.AsyncEvent;
import jakarta.servlet.AsyncListener;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import java.io.IOException;
import java.util.concurrent.Callable;
import org.springframework.web.context.request.NativeWebRequest;
import org.springframework.web.context.request.async.CallableProcessingInterceptor;
import org.springframework.web.context.request.async.WebAsyncUtils;

/**
 * Gives each request a {@link RequestScope} until its response ends, including a {@code Callable} or a
 * {@code StreamingResponseBody}. The error page of a blocking request has its own. A scope does not affect the decisions of
 * resilience4j's own breaker. Nor does it apply to calls on an event loop that use resilience4j's operator or return a future.
 */
final class RequestScopeFilter implements Filter {
  private static final String SCOPE = RequestScope.class.getName();

  @Override
  public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain) throws IOException, ServletException {
    RequestScope begun = request.getAttribute(SCOPE) instanceof RequestScope found ? found : null;
    RequestScope scope = begun == null ? RequestScope.detached() : begun;
    RequestScope.Entry entry = scope.enter();
    try (entry) {
      if (begun == null) {
        request.setAttribute(SCOPE, scope);
      }
      WebAsyncUtils.getAsyncManager(request).registerCallableInterceptor(SCOPE, new Carrier(scope));
      chain.doFilter(request, response);
    } finally {
      if (begun == null && !closeLater(request, scope)) {
        scope.close();
        request.removeAttribute(SCOPE);
      }
    }
  }

  /** Returns false unless the response continues asynchronously. */
  private static boolean closeLater(ServletRequest request, RequestScope scope) {
    if (!request.isAsyncStarted()) {
      return false;
    }
    try {
      request.getAsyncContext().addListener(new Closer(scope));
      return true;
    } catch (IllegalStateException completed) {
      return false;
    }
  }

  /** The container completes a response after a timeout or an error too. */
  private record Closer(RequestScope scope) implements AsyncListener {
    @Override
    public void onComplete(AsyncEvent event) {
      scope.close();
    }

    @Override
    public void onStartAsync(AsyncEvent event) {
      event.getAsyncContext().addListener(this);
    }

    @Override
    public void onTimeout(AsyncEvent event) {}

    @Override
    public void onError(AsyncEvent event) {}
  }

  /** Carries the scope to the thread on which Spring runs a controller's {@code Callable} or streamed body. */
  private static final class Carrier implements CallableProcessingInterceptor {
    private final RequestScope scope;
    private RequestScope.Entry entry;

    Carrier(RequestScope scope) {
      this.scope = scope;
    }

    @Override
    public <T> void preProcess(NativeWebRequest request, Callable<T> task) {
      entry = scope.enter();
    }

    @Override
    public <T> void postProcess(NativeWebRequest request, Callable<T> task, Object result) {
      entry.close();
    }
  }
}
