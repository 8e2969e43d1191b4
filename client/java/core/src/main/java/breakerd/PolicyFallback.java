package breakerd;

import breakerd.Answer.Source;
import breakerd.internal.base.Futures;
import breakerd.internal.base.Warning;
import breakerd.internal.cache.CachedValues;
import breakerd.internal.cache.FallbackStore;
import breakerd.internal.cache.FallbackStore.Entry;
import breakerd.internal.cache.FallbackStore.Rule;
import breakerd.internal.outcome.Attribution;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.ToLongFunction;
import java.util.function.UnaryOperator;

/**
 * Makes guarded calls, and applies the policy's {@code fallback} to those that are rejected or fail. Instances are immutable.
 *
 * <p>The client caches results by service, type and key. A key must include everything that the result depends on, such as the
 * operation and the user. All instances for a service share its cache, which cannot tell a {@code List<Price>} from a
 * {@code List<Order>}, because type arguments are erased. Streams and other closeable results are not cached.
 *
 * <p>The cache answers only rejections and the service's failures. An exception of your own evicts the key instead, unless it has
 * such a cause, follows a failure that a nested guard has seen, or is a failure by {@link Service#classify} or the policy's
 * {@code exceptions}. Its suppressed exceptions must qualify too.
 *
 * @param <T> the type of the calls' results
 */
public final class PolicyFallback<T> {
  private static final Warning NOT_CACHED = new Warning();
  private static final Warning UNREADABLE = new Warning();

  private final Service service;
  private final Class<?> type;
  private final Function<String, ? extends T> decoder;
  private final ToLongFunction<? super T> sizer;
  private final UnaryOperator<T> copier;

  private record Key(Class<?> type, String key) {}

  PolicyFallback(Service service, Class<?> type, Function<String, ? extends T> decoder) {
    this(service, type, decoder, CachedValues::size, value -> cast(CachedValues.copy(value)));
  }

  private PolicyFallback(Service service, Class<?> type, Function<String, ? extends T> decoder,
      ToLongFunction<? super T> sizer, UnaryOperator<T> copier) {
    this.service = service;
    this.type = Objects.requireNonNull(type);
    this.decoder = Objects.requireNonNull(decoder);
    this.sizer = Objects.requireNonNull(sizer);
    this.copier = Objects.requireNonNull(copier);
  }

  /**
   * Returns a copy of this object that uses the given function to measure the size of a cached result in bytes. By default,
   * text and byte arrays count by their length, and other primitive arrays as 8 bytes per element. Any other object, or element
   * of an array or collection, counts as 256 bytes.
   */
  public PolicyFallback<T> sizedBy(ToLongFunction<? super T> bytes) {
    return new PolicyFallback<>(service, type, decoder, bytes, copier);
  }

  /**
   * Returns a copy of this object that uses the given function to copy results into and out of the cache. By default, an array,
   * {@code ArrayList}, {@code HashMap} or {@code HashSet} gets a shallow copy, and any other value is shared.
   */
  public PolicyFallback<T> copiedBy(UnaryOperator<T> copy) {
    return new PolicyFallback<>(service, type, decoder, sizer, copy);
  }

  /**
   * Makes a guarded call, and caches its result under the key if the policy asks for that. If the call is rejected or fails and
   * the policy has no answer, this method behaves like {@link Service#execute(Action)}.
   */
  public <E extends Throwable> Answer<T> execute(String key, Action<T, E> call) throws E {
    return execute(key, call, null);
  }

  /**
   * Like {@link #execute(String, Action)}, but runs {@code fallback} if the policy has no answer. {@code fallback} may be null.
   */
  public <E extends Throwable> Answer<T> execute(String key, Action<T, E> call, Function<Throwable, ? extends T> fallback)
      throws E {
    return recover(key, () -> service.execute(call), fallback);
  }

  /** Like {@link #execute(String, Action, Function)}, for code that guards its calls itself. */
  public <E extends Throwable> Answer<T> recover(String key, Action<T, E> guarded, Function<Throwable, ? extends T> fallback)
      throws E {
    FallbackStore store = open(fallback);
    InnerCalls inner = new InnerCalls(service);
    T value;
    try {
      value = inner.run(guarded);
    } catch (Throwable error) {
      inner.end();
      boolean isEvicted = evictIf(mayBeDenial(store, error, inner), store, key);
      if (!Service.needsFallback(error)) {
        throw error;
      }
      Answer<T> answer = substitute(store, isEvicted ? null : key, error);
      if (answer == null && fallback == null) {
        throw error;
      }
      return answer != null ? answer
          : new Answer<>(service.fallBack(RejectedException.unwrap(error), fallback), Source.FUNCTION, Duration.ZERO);
    }
    return accept(store, key, value, inner);
  }

  /** Like {@link Service#callAsync(Supplier)}, with the policy's fallback. */
  public CompletableFuture<Answer<T>> callAsync(String key, Supplier<? extends CompletionStage<T>> call) {
    return recoverAsync(key, () -> service.callAsync(call), null);
  }

  /** Like {@link #recover}, for a result that completes later. */
  public CompletableFuture<Answer<T>> recoverAsync(
      String key, Supplier<CompletableFuture<T>> start, Function<Throwable, ? extends CompletionStage<T>> fallback) {
    FallbackStore store = open(fallback);
    InnerCalls inner = new InnerCalls(service);
    CompletableFuture<T> guarded = Futures.start(() -> inner.run(start::get)).toCompletableFuture();
    CompletableFuture<Answer<T>> result = guarded.newIncompleteFuture();
    guarded.handle((value, error) -> {
      if (error == null) {
        return CompletableFuture.completedFuture(accept(store, key, value, inner));
      }
      inner.end();
      Throwable cause = Futures.unwrap(error);
      boolean isEvicted = evictIf(mayBeDenial(store, cause, inner), store, key);
      boolean isNeeded = !result.isDone() && Service.needsFallback(cause);
      Answer<T> answer = isNeeded ? substitute(store, isEvicted ? null : key, cause) : null;
      if (answer != null) {
        return CompletableFuture.completedFuture(answer);
      }
      return (isNeeded && fallback != null ? service.recoverAsync(guarded, fallback.compose(RejectedException::unwrap)) : guarded)
          .thenApply(own -> new Answer<>(own, Source.FUNCTION, Duration.ZERO));
    }).thenCompose(answer -> answer).whenComplete((answer, error) -> Futures.complete(result, answer, Futures.unwrap(error)));
    result.whenComplete((answer, error) -> {
      if (guarded.isDone()) {
        return;
      }
      // A value that the caller has supplied must not reach the cache.
      if (error == null) {
        Futures.cancel(guarded);
      } else {
        Futures.passBack(guarded, null, error);
      }
    });
    return result;
  }

  private FallbackStore open(Function<?, ?> fallback) {
    FallbackStore store = service.agent.fallbacks(service);
    store.noteKey();
    if (fallback != null) {
      store.noteFunction();
    }
    return store;
  }

  /** Updates the cache, and replaces a failed response if the policy can. */
  private Answer<T> accept(FallbackStore store, String key, T value, InnerCalls inner) {
    Outcome reported = inner.end();
    Outcome own = service.outcomeOf(value);
    Outcome outcome = own.result() == Outcome.Result.SUCCESS ? reported : own;
    boolean hidesDenial = outcome.isFailure() && !own.isFailure() && !inner.hasOutage();
    boolean isNegative = own.isNegative() || inner.hasNegativeAnswer() || hidesDenial;
    boolean isEvicted = evictIf(outcome.result() != Outcome.Result.SUCCESS && isNegative, store, key);
    Answer<T> answer = outcome.isFailure() ? substitute(store, isEvicted ? null : key, null) : null;
    if (answer != null) {
      CachedValues.discard(value);
      return answer;
    }
    if (ruleOf(store).caches() && outcome.result() == Outcome.Result.SUCCESS) {
      remember(store, key, value, inner.began);
    }
    return new Answer<>(value, Source.FRESH, Duration.ZERO);
  }

  private static boolean mayBeDenial(FallbackStore store, Throwable error, InnerCalls inner) {
    return Outcome.ofException(error).isNegative() || inner.hasNegativeAnswer()
        || switch (Attribution.of(error, store.rule().listed())) {
          case ATTRIBUTED -> false;
          case DENIAL -> true;
          case UNKNOWN -> !inner.hasOutage();
        };
  }

  private boolean evictIf(boolean mayBeDenied, FallbackStore store, String key) {
    if (mayBeDenied) {
      store.invalidate(new Key(type, key));
    }
    return mayBeDenied;
  }

  private void remember(FallbackStore store, String key, T value, long began) {
    String problem;
    try {
      if (key == null) {
        problem = "its key is null";
      } else if (CachedValues.isOneShot(value)) {
        problem = "it can be read only once; return its content instead";
      } else {
        long bytes = key.length() + Math.clamp(sizer.applyAsLong(value), 0, Long.MAX_VALUE / 2);
        store.put(new Key(type, key), new Entry(copier.apply(value), bytes, System.nanoTime()), began);
        return;
      }
    } catch (RuntimeException error) {
      problem = error.toString();
    }
    store.remove(new Key(type, key));
    NOT_CACHED.log("breakerd does not cache a result of \"" + service.name + "\": " + problem);
  }

  /** Returns the policy's answer or null, and counts the attempt. Nothing is cached under a null key. */
  private Answer<T> substitute(FallbackStore store, String key, Throwable cause) {
    Rule rule = ruleOf(store);
    Answer<T> answer = null;
    try {
      Entry entry = store.find(new Key(type, key), System.nanoTime());
      if (entry != null) {
        Duration age = Duration.ofNanos(System.nanoTime() - entry.stored());
        answer = new Answer<>(copier.apply(cast(entry.value())), Source.CACHED, age);
      } else if (rule.hasDefault()) {
        answer = new Answer<>(decoder.apply(rule.json()), Source.DEFAULT, Duration.ZERO);
      }
    } catch (RuntimeException error) {
      UNREADABLE.log("breakerd cannot read the fallback value of \"" + service.name + "\": " + error);
    }
    if (rule.caches() || rule.hasDefault()) {
      service.fellBack(cause, Agent.Fallback.POLICY, answer != null);
    }
    return answer;
  }

  private Rule ruleOf(FallbackStore store) {
    if (store.needsWarning()) {
      System.getLogger("breakerd").log(Level.WARNING,
          "breakerd cannot follow the fallback strategy " + store.rule().strategy() + " in calls to \"" + service.name + "\"");
    }
    return store.rule();
  }

  // The cache's keys contain the type, and a copy has the class of its original.
  @SuppressWarnings("unchecked")
  private static <T> T cast(Object value) {
    return (T) value;
  }
}
