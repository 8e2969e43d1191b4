package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.function.Supplier;
import org.springframework.aop.support.AopUtils;

/** A view of a breaker for one call. Its outcome reaches the right permit from any thread, through resilience4j's decorators. */
record SingleCall(BridgedBreaker breaker, Supplier<Ticket> ticket) implements InvocationHandler {
  /** After a cancellation, the creator reports the ticket: Spring Cloud cancels a call first, and then records its timeout. */
  static CircuitBreaker view(BridgedBreaker breaker, Supplier<Ticket> ticket) {
    return (CircuitBreaker) Proxy.newProxyInstance(
        SingleCall.class.getClassLoader(), new Class<?>[] {CircuitBreaker.class}, new SingleCall(breaker, ticket));
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    return switch (method.getName()) {
      case "tryAcquirePermission" -> breaker.admit(ticket.get());
      case "releasePermission" -> {
        breaker.releaseLocally();
        yield null;
      }
      case "onSuccess", "onResult", "onError" -> {
        Throwable error = method.getName().equals("onError") ? (Throwable) arguments[2] : null;
        breaker.end(ticket.get(), error, machine -> AopUtils.invokeJoinpointUsingReflection(machine, method, arguments));
        yield null;
      }
      // Spring Cloud's Customizer.once may use the breaker as a key.
      case "equals" -> arguments[0] instanceof CircuitBreaker other && other.getEventPublisher() == breaker.getEventPublisher();
      default -> AopUtils.invokeJoinpointUsingReflection(breaker, method, arguments);
    };
  }
}
