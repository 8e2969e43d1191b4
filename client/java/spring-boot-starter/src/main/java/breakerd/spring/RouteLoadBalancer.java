package breakerd.spring;

import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.RejectedException;
import breakerd.Route;
import breakerd.Service;
import breakerd.internal.http.HttpCall;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.cloud.client.ServiceInstance;
import org.springframework.cloud.client.loadbalancer.CompletionContext;
import org.springframework.cloud.client.loadbalancer.DefaultResponse;
import org.springframework.cloud.client.loadbalancer.EmptyResponse;
import org.springframework.cloud.client.loadbalancer.LoadBalancerLifecycle;
import org.springframework.cloud.client.loadbalancer.Request;
import org.springframework.cloud.client.loadbalancer.Response;
import org.springframework.cloud.client.loadbalancer.ResponseData;
import org.springframework.cloud.loadbalancer.core.NoopServiceInstanceListSupplier;
import org.springframework.cloud.loadbalancer.core.ReactorServiceInstanceLoadBalancer;
import org.springframework.cloud.loadbalancer.core.SelectedInstanceCallback;
import org.springframework.cloud.loadbalancer.core.ServiceInstanceListSupplier;
import org.springframework.http.HttpHeaders;
import org.springframework.util.function.SingletonSupplier;
import reactor.core.publisher.Mono;
import reactor.core.publisher.MonoSink;

/**
 * Chooses among one service's instances by their weights, and reports how each answers. The service ID is the service, and each
 * instance is named {@code host:port}. A call is judged by its status and the time to its headers. No request is rejected, even
 * if all instances are forced open. The application's filters for instances still apply.
 *
 * <p>Spring's own weights, such as 99 and 1 for a canary, are multiplied by breakerd's. The instances then take turns as in round
 * robin, whatever their calls in flight, and only Spring's own rule decides where a retry goes. If a heavy instance is sick, the
 * light ones get its calls.
 */
final class RouteLoadBalancer
    implements ReactorServiceInstanceLoadBalancer, LoadBalancerLifecycle<Object, Object, ServiceInstance> {
  /** Spring does not report every end, such as that by an {@link Error}. */
  private static final long OPEN_MAX_MINUTES = 2;

  private final Service service;
  private final Supplier<ServiceInstanceListSupplier> discovery;
  private final Map<Request<?>, CompletableFuture<Outcome>> open = Collections.synchronizedMap(new IdentityHashMap<>());

  RouteLoadBalancer(Service service, ObjectProvider<ServiceInstanceListSupplier> suppliers) {
    this.service = service;
    discovery = SingletonSupplier.of(() -> suppliers.getIfAvailable(NoopServiceInstanceListSupplier::new));
  }

  /** The lifecycle has no event for a cancelled exchange of WebClient, but the cancellation reaches this result. */
  @Override
  @SuppressWarnings("rawtypes")
  public Mono<Response<ServiceInstance>> choose(Request request) {
    return discovery.get().get(request).next().flatMap(this::chooseFrom).doOnCancel(() -> end(request, Outcome.ABANDONED));
  }

  private Mono<Response<ServiceInstance>> chooseFrom(List<ServiceInstance> instances) {
    if (instances.isEmpty()) {
      return Mono.just(new EmptyResponse());
    }
    List<String> names = instances.stream().map(RouteLoadBalancer::nameOf).toList();
    return Mono.<String>create(sink -> pick(service.route(), names, sink)).map(name -> {
      ServiceInstance chosen = instances.get(names.indexOf(name));
      if (discovery.get() instanceof SelectedInstanceCallback callback) {
        callback.selectedServiceInstance(chosen);
      }
      return new DefaultResponse(chosen);
    });
  }

  /** Spring states its own weights by repeating instances. */
  private static void pick(Route route, List<String> names, MonoSink<String> sink) {
    Runnable repick = () -> pick(route, names, sink);
    boolean hasShares = Set.copyOf(names).size() < names.size();
    (hasShares ? route.pickInTurn(names, repick) : route.pick(names, false, repick)).ifPresent(sink::success);
  }

  @Override
  public void onStart(Request<Object> request) {}

  @Override
  public void onStartRequest(Request<Object> request, Response<ServiceInstance> chosen) {
    if (chosen == null || !chosen.hasServer()) {
      return;
    }
    Route.Attempt attempt = service.route().begin(nameOf(chosen.getServer()));
    CompletableFuture<Outcome> ended = new CompletableFuture<>();
    open.put(request, ended);
    ended.completeOnTimeout(Outcome.ABANDONED, OPEN_MAX_MINUTES, TimeUnit.MINUTES).thenAccept(outcome -> {
      open.remove(request, ended);
      attempt.end(outcome);
    });
  }

  @Override
  public void onComplete(CompletionContext<Object, ServiceInstance, Object> completion) {
    if (open.containsKey(completion.getLoadBalancerRequest())) {
      end(completion.getLoadBalancerRequest(), outcomeOf(completion));
    }
  }

  private void end(Request<?> request, Outcome outcome) {
    CompletableFuture<Outcome> ended = open.get(request);
    if (ended != null) {
      ended.complete(outcome);
    }
  }

  private static Outcome outcomeOf(CompletionContext<Object, ServiceInstance, Object> completion) {
    if (HttpCall.isExcused(completion.getThrowable())) {
      return Outcome.CANCELLED;
    } else if (completion.getThrowable() != null) {
      // Otherwise an instance would regain its weight while the interceptor's breaker for its host is open.
      boolean isHostRejected = RejectedException.unwrap(completion.getThrowable()) instanceof RejectedException rejected
          && rejected.service().equals(BreakerInterceptor.hostName(completion.getLoadBalancerResponse().getServer().getUri()));
      return isHostRejected ? Outcome.of(Result.FAILURE, "connect") : HttpOutcomes.ofNoResponse(completion.getThrowable());
    } else if (completion.getClientResponse() instanceof ResponseData response && response.getHttpStatus() != null) {
      return HttpOutcomes.ofStatus(response.getHttpStatus().value(), HttpHeaders.EMPTY);
    }
    return completion.status() == CompletionContext.Status.SUCCESS ? Outcome.SUCCESS : Outcome.CANCELLED;
  }

  private static String nameOf(ServiceInstance instance) {
    return instance.getHost() + ":" + instance.getPort();
  }
}
