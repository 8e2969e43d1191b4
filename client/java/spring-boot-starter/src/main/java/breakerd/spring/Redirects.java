package breakerd.spring;

import java.lang.reflect.Method;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Optional;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.util.CollectionUtils;
import org.springframework.util.ReflectionUtils;

/** Finds where an HTTP client's redirects have ended. Spring has no API for that, so this reads its private fields. */
final class Redirects {
  private Redirects() {}

  /** Returns the last address that the client has requested, if it is known. The response may be null. */
  static Optional<URI> lastAddress(ClientHttpRequest request, ClientHttpResponse response) {
    try {
      Object address = switch (request.getClass().getName().replace("org.springframework.http.client.", "")) {
        case "SimpleClientHttpRequest" -> ((HttpURLConnection) field(request, "connection")).getURL();
        case "HttpComponentsClientHttpRequest" ->
            CollectionUtils.lastElement((List<?>) get(get(field(request, "httpContext"), "getRedirectLocations"), "getAll"));
        case "JdkClientHttpRequest" -> field(response, "response") instanceof HttpResponse<?> last ? last.uri() : null;
        case "JettyClientHttpRequest" -> get(get(field(response, "response"), "getRequest"), "getURI");
        case "ReactorClientHttpRequest", "ReactorNettyClientRequest" ->
            get(field(response, "response"), "redirectedFrom") instanceof String[] earlier && earlier.length > 0
                ? get(field(response, "response"), "resourceUrl") : null;
        default -> null;
      };
      return Optional.ofNullable(address).map(Object::toString).map(URI::create);
    } catch (RuntimeException unknownVersion) {
      return Optional.empty();
    }
  }

  private static Object field(Object target, String name) {
    return target == null ? null : new DirectFieldAccessor(target).getPropertyValue(name);
  }

  private static Object get(Object target, String name) {
    Method method = target == null ? null : ReflectionUtils.findMethod(target.getClass(), name);
    return method != null && method.trySetAccessible() ? ReflectionUtils.invokeMethod(method, target) : null;
  }
}
