package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.circuitbreaker.internal.InMemoryCircuitBreakerRegistry;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.springframework.aop.support.AopUtils;

/** Makes a registry return bridged breakers. It is a proxy, because the interface differs between versions of resilience4j. */
final class BridgedRegistry implements InvocationHandler {
  /** Replaces the next breaker that this thread looks up. */
  private static final ThreadLocal<Function<BridgedBreaker, CircuitBreaker>> SUBSTITUTE = new ThreadLocal<>();

  private final CircuitBreakerRegistry registry;
  private final Bridge bridge;
  private final RegistryEvents events;

  private BridgedRegistry(CircuitBreakerRegistry registry, Bridge bridge) {
    this.registry = registry;
    this.bridge = bridge;
    events = new RegistryEvents(bridge::of, List.of());
    registry.getEventPublisher().onEntryAdded(events::onEntryAddedEvent).onEntryRemoved(events::onEntryRemovedEvent)
        .onEntryReplaced(events::onEntryReplacedEvent);
    registry.getAllCircuitBreakers().forEach(this::adopt);
  }

  /** Leaves other implementations as they are: a scoped proxy, a mock, or a registry that is bridged already. */
  static CircuitBreakerRegistry of(CircuitBreakerRegistry registry, Bridge bridge) {
    return registry instanceof InMemoryCircuitBreakerRegistry
        ? (CircuitBreakerRegistry) Proxy.newProxyInstance(BridgedRegistry.class.getClassLoader(),
            new Class<?>[] {CircuitBreakerRegistry.class}, new BridgedRegistry(registry, bridge))
        : registry;
  }

  /** Runs code that looks up a breaker, and gives it a substitute. */
  static <T> T substituting(Function<BridgedBreaker, CircuitBreaker> substitute, Supplier<T> code) {
    SUBSTITUTE.set(substitute);
    try {
      return code.get();
    } finally {
      SUBSTITUTE.remove();
    }
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    Object result = AopUtils.invokeJoinpointUsingReflection(registry, method, arguments);
    return switch (method.getName()) {
      case "circuitBreaker" -> substituted(adopt((CircuitBreaker) result));
      case "find" -> ((Optional<?>) result).map(found -> adopt((CircuitBreaker) found));
      case "remove", "replace" -> ((Optional<?>) result).map(removed -> retire((CircuitBreaker) removed));
      case "getAllCircuitBreakers" ->
          ((Set<?>) result).stream().map(found -> adopt((CircuitBreaker) found)).collect(Collectors.toSet());
      case "getEventPublisher" -> events.getEventPublisher();
      case "equals" -> proxy == arguments[0];
      default -> result;
    };
  }

  private CircuitBreaker adopt(CircuitBreaker found) {
    CircuitBreaker breaker = bridge.of(found);
    if (breaker instanceof BridgedBreaker bridged && bridged.introduce()) {
      // The application has built this registry itself, and may have bound gauges to the original breaker.
      registry.replace(breaker.getName(), breaker);
    }
    return breaker;
  }

  private CircuitBreaker retire(CircuitBreaker removed) {
    CircuitBreaker breaker = bridge.of(removed);
    if (registry.find(removed.getName()).map(bridge::of).orElse(null) != breaker) {
      bridge.forget(breaker);
    }
    return breaker;
  }

  private static CircuitBreaker substituted(CircuitBreaker breaker) {
    Function<BridgedBreaker, CircuitBreaker> substitute = SUBSTITUTE.get();
    if (substitute != null && breaker instanceof BridgedBreaker bridged) {
      SUBSTITUTE.remove();
      return substitute.apply(bridged);
    }
    return breaker;
  }
}
