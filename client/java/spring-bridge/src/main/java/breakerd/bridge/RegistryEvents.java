package breakerd.bridge;

import io.github.resilience4j.circuitbreaker.CircuitBreaker;
import io.github.resilience4j.circuitbreaker.CircuitBreakerConfig;
import io.github.resilience4j.core.registry.AbstractRegistry;
import io.github.resilience4j.core.registry.EntryAddedEvent;
import io.github.resilience4j.core.registry.EntryRemovedEvent;
import io.github.resilience4j.core.registry.EntryReplacedEvent;
import io.github.resilience4j.core.registry.RegistryEventConsumer;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** Repeats a registry's events with the bridged breakers. It is a registry because only those can create such events. */
final class RegistryEvents extends AbstractRegistry<CircuitBreaker, CircuitBreakerConfig>
    implements RegistryEventConsumer<CircuitBreaker> {
  private final UnaryOperator<CircuitBreaker> bridged;
  private final AtomicInteger keys = new AtomicInteger();

  RegistryEvents(UnaryOperator<CircuitBreaker> bridged, List<RegistryEventConsumer<CircuitBreaker>> consumers) {
    super(CircuitBreakerConfig.ofDefaults(), consumers);
    this.bridged = bridged;
  }

  @Override
  public void onEntryAddedEvent(EntryAddedEvent<CircuitBreaker> event) {
    withKey(key -> computeIfAbsent(key, () -> bridged.apply(event.getAddedEntry())));
  }

  @Override
  public void onEntryRemovedEvent(EntryRemovedEvent<CircuitBreaker> event) {
    withKey(key -> {
      entryMap.putIfAbsent(key, bridged.apply(event.getRemovedEntry()));
      remove(key);
    });
  }

  @Override
  public void onEntryReplacedEvent(EntryReplacedEvent<CircuitBreaker> event) {
    CircuitBreaker before = bridged.apply(event.getOldEntry());
    CircuitBreaker after = bridged.apply(event.getNewEntry());
    if (before != after) {
      withKey(key -> {
        entryMap.putIfAbsent(key, before);
        replace(key, after);
      });
    }
  }

  /** Entries last for one event, because several registries with the same names may share a consumer. */
  private void withKey(Consumer<String> publish) {
    String key = Integer.toString(keys.incrementAndGet());
    try {
      publish.accept(key);
    } finally {
      entryMap.remove(key);
    }
  }
}
