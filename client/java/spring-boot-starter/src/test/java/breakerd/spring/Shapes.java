package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.EnclosingGuards;
import breakerd.RejectedException;
import breakerd.Retries;
import breakerd.Service;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionService;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.springframework.http.ResponseEntity;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestClientException;

/** The HTTP callers of the conformance suite. */
final class Shapes {
  private final BreakerClient client;
  private final RestClient http;
  private final ExecutorService threads = Executors.newCachedThreadPool(task -> {
    Thread thread = new Thread(task);
    thread.setDaemon(true);
    return thread;
  });

  Shapes(BreakerClient client) {
    this.client = client;
    http = RestClient.builder().requestFactory(new JdkClientHttpRequestFactory())
        .requestInterceptor(new BreakerInterceptor(client)).build();
  }

  Object get(String url) {
    boolean isStream = url.endsWith("/stream");
    return http.get().uri(url).exchange((request, response) -> {
      if (!isStream) {
        response.getBody().readAllBytes();
      }
      return response.getStatusCode().value();
    }, !isStream);
  }

  String drain(String name, String url) {
    RestClient named = http.mutate().requestInterceptors(all -> all.set(0, new BreakerInterceptor(client, sent -> name))).build();
    try {
      named.get().uri(url).exchange((request, response) -> response.getBody().readAllBytes());
      return "ok";
    } catch (RejectedException rejected) {
      return "rejected";
    } catch (RestClientException broken) {
      return "broken";
    }
  }

  /** The core's tests use a real retry library. */
  Object retry(String url, int attempts) throws InterruptedException {
    Retries retries = service(url).retries(Duration.ofMillis(1), Duration.ofSeconds(3));
    for (int attempt = 1; ; attempt++) {
      try {
        ResponseEntity<Void> response =
            http.get().uri(url).retrieve().onStatus(status -> true, (request, received) -> {}).toBodilessEntity();
        if (attempt == attempts || !retries.allowsResult(response)) {
          return response.getStatusCode().value();
        }
        Thread.sleep(retries.waitBefore(1, response).toMillis());
      } catch (RuntimeException error) {
        if (attempt == attempts || !retries.allows(error)) {
          throw error;
        }
        Thread.sleep(retries.waitBefore(1, error).toMillis());
      }
    }
  }

  Object fanOut(String url, boolean isGuarded) throws Exception {
    if (isGuarded) {
      return service(url).call(() -> fanOut(url, false));
    }
    CompletionService<Object> group = new ExecutorCompletionService<>(EnclosingGuards.current().around(threads));
    List<Future<Object>> requests = Stream.generate(() -> group.submit(() -> get(url))).limit(5).toList();
    try {
      for (int ended = 0; ended < requests.size(); ended++) {
        group.take().get();
      }
      return requests.get(0).get();
    } finally {
      requests.forEach(request -> request.cancel(true));
    }
  }

  Object detached(String url) {
    return service(url).callAsync(() -> CompletableFuture.supplyAsync(() -> get(url), threads)).join();
  }

  void hold(String url, String accept) {
    threads.submit(() -> service(url).call(() ->
        http.get().uri(url).header("Accept", accept).exchange((request, response) -> new CompletableFuture<>().join())));
  }

  void impatient(String url, int millis) {
    threads.submit(() -> threads.invokeAll(List.<Callable<Object>>of(() -> get(url)), millis, TimeUnit.MILLISECONDS));
  }

  private Service service(String url) {
    return client.service(URI.create(url).getAuthority());
  }
}
