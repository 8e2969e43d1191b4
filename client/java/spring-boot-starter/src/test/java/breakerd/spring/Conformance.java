package breakerd.spring;

import breakerd.Answer;
import breakerd.BreakerClient;
import breakerd.BreakerEvent;
import breakerd.FakeBreakerClient;
import breakerd.InstanceCall;
import breakerd.LocalBreaker;
import breakerd.RejectedException;
import breakerd.RequestScope;
import breakerd.Service;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.ConnectException;
import java.net.SocketTimeoutException;
import java.nio.charset.StandardCharsets;
import java.nio.file.AccessDeniedException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.springframework.http.HttpStatus;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.HttpServerErrorException;

/** The Java client in the conformance suite. tests/system/conformance/application.rs describes the commands. */
public final class Conformance {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final List<Thread> held = new ArrayList<>();
  private final BlockingQueue<String> events = new LinkedBlockingQueue<>();
  private BreakerClient client = BreakerClient.create(options(), localBreaker());
  private BreakerClient.Registration listener;
  private CompletableFuture<Object> released = new CompletableFuture<>();
  private Shapes shapes;
  private Workload workload;
  private final BlockingQueue<String> queued = new LinkedBlockingQueue<>();

  private Conformance() {}

  /** Answers commands until the input ends. */
  public static void main(String[] arguments) throws Exception {
    Conformance application = new Conformance();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      System.out.println(application.run(line.split(" ")));
    }
  }

  private Object run(String[] words) throws InterruptedException {
    Object answer = "ok";
    switch (words[0]) {
      case "call" -> {
        for (int made = 0; made < Integer.parseInt(words[3]); made++) {
          answer = describe(() -> call(List.of(words[1].split(",")), words[2], true));
        }
      }
      case "choose" -> answer = choose(words);
      case "burst" -> answer = burst(words[1], Integer.parseInt(words[2]));
      case "requests" -> answer = requests(words);
      case "queue" -> queue(words[1], Integer.parseInt(words[2]), Duration.ofMillis(Long.parseLong(words[3])));
      case "queued" -> answer = queued.isEmpty() ? "-" : String.join(" ", queued);
      case "release" -> {
        released.complete("ok");
        for (Thread thread : held) {
          thread.join();
        }
        released = new CompletableFuture<>();
      }
      case "transaction" -> answer = transaction(words[1], Integer.parseInt(words[2]));
      case "drain" -> answer = shapes().drain(words[1], words[2]);
      case "get" -> answer = describe(() -> shapes().get(words[1]));
      case "fan-out" -> answer = describe(() -> shapes().fanOut(words[1], words[2].equals("guarded")));
      case "detached" -> answer = describe(() -> shapes().detached(words[1]));
      case "hold" -> shapes().hold(words[1], words[2]);
      case "impatient" -> shapes().impatient(words[1], Integer.parseInt(words[2]));
      case "fallback" -> answer = describe(() -> fallback(words));
      case "retry" -> answer = describe(() -> shapes().retry(words[1], Integer.parseInt(words[2])));
      case "state" -> answer = word(client.service(words[1]).state());
      case "listen" -> listener = client.listen(this::record);
      case "unlisten" -> listener.close();
      case "events" -> {
        List<String> taken = new ArrayList<>();
        answer = events.drainTo(taken) == 0 ? "none" : String.join(" ", taken);
      }
      case "work" -> workload = new Workload(client, Integer.parseInt(words[1]), List.of(words).subList(3, words.length));
      case "progress" -> answer = workload.progress();
      case "proceed" -> workload.proceed();
      case "cancel" -> workload.cancel();
      case "close-client" -> client.close();
      case "flush" -> answer = client.flush();
      case "fake" -> client = fake;
      case "open" -> fake.openBreaker(words[1]);
      case "close" -> fake.closeBreaker(words[1]);
      case "open-after" -> fake.openAfter(words[1], Integer.parseInt(words[2]));
      case "inspect" -> answer = fake.outcomes(words[1]).stream()
          .map(outcome -> word(outcome.result()))
          .collect(Collectors.joining(",")) + " " + fake.rejections(words[1]);
      default -> throw new IllegalArgumentException(words[0]);
    }
    return answer;
  }

  private String call(List<String> names, String action, boolean isOutermost) throws Exception {
    return client.service(names.get(0)).call(() -> {
      try {
        if (names.size() > 1) {
          for (int made = 0; made < (action.equals("twice") ? 2 : 1); made++) {
            call(names.subList(1, names.size()), action, false);
          }
          if (action.equals("spoil") && isOutermost) {
            throw new IllegalStateException("invalid answer");
          }
        } else {
          act(action);
        }
        return "ok";
      } catch (Exception error) {
        throw new RuntimeException("the lookup failed", error);
      }
    });
  }

  private String choose(String[] words) throws InterruptedException {
    Service service = client.service(words[1]);
    List<String> instances = List.of(words[2].split(","));
    List<String> chosen = new ArrayList<>();
    InstanceCall<Object, Exception> call = instance -> {
      chosen.set(chosen.size() - 1, instance);
      act(List.of(words[3].split(",")).contains(instance) ? "fail" : "ok");
      return instance;
    };
    while (chosen.size() < Integer.parseInt(words[5])) {
      chosen.add("rejected");
      describe(() -> words[4].equals("ordered") ? service.chooseInOrder(instances, call) : service.choose(instances, call));
      Thread.sleep(2);
    }
    return String.join(" ", chosen);
  }

  private String transaction(String name, int failures) {
    try {
      return client.service(name).execute(() -> {
        for (int made = 0; made < failures; made++) {
          describe(() -> call(List.of(name), "fail", false));
        }
        client.flush();
        return client.service(name).execute(() -> "ok");
      });
    } catch (RejectedException rejected) {
      return rejected.code();
    }
  }

  private static void act(String action) throws Exception {
    switch (action) {
      case "fail" -> throw new ConnectException();
      case "timeout" -> throw new SocketTimeoutException();
      case "ignored" -> throw new SQLException("duplicate key", "23505");
      case "unpaid" -> throw new HttpClientErrorException(HttpStatus.PAYMENT_REQUIRED);
      case "busy" -> throw new HttpServerErrorException(HttpStatus.SERVICE_UNAVAILABLE);
      case "denied" -> throw new DeniedException();
      case "forbidden" -> throw new AccessDeniedException("document");
      case "cancelled" -> throw new CancellationException();
      case "slow" -> Thread.sleep(200);
      default -> {}
    }
  }

  private static class AppException extends Exception {
    private static final long serialVersionUID = 1;
  }

  private static final class DeniedException extends AppException {
    private static final long serialVersionUID = 1;
  }

  private void takeSteps(String steps) throws Exception {
    for (String step : steps.split(",")) {
      String[] parts = step.split(":");
      if (parts.length == 1) {
        act(step);
      } else {
        describe(() -> call(List.of(parts[0]), parts[1], false));
      }
    }
  }

  private String fallback(String[] words) throws Exception {
    Answer<String> answer = client.service(words[1]).policyFallback(String.class, json -> json.replace("\"", ""))
        .execute(words[2], () -> {
          takeSteps(words[3]);
          return words[4];
        }, words[5].equals("own") ? error -> "own" : null);
    return switch (answer.source()) {
      case FUNCTION -> answer.value();
      case CACHED -> "cached " + answer.value() + " " + answer.age().toMillis();
      case FRESH, DEFAULT -> word(answer.source()) + " " + answer.value();
    };
  }

  private void record(BreakerEvent event) {
    events.add(event.service() + ":"
        + (event instanceof BreakerEvent.StateChanged change ? word(change.from()) + ">" + word(change.to()) : "rejected"));
    throw new IllegalStateException(word(client.service(event.service()).state()));
  }

  private static BreakerClient.Options options() {
    String deadline = System.getenv("CONFORMANCE_DEADLINE_MS");
    return new BreakerClient.Options(null, deadline == null ? null : Duration.ofMillis(Long.parseLong(deadline)), null);
  }

  private static LocalBreaker localBreaker() {
    String wait = System.getenv().getOrDefault("CONFORMANCE_LOCAL_WAIT_MS", "");
    return wait.isEmpty() ? null : new LocalBreaker(LocalBreaker.DEFAULT.failures(), Duration.ofMillis(Long.parseLong(wait)));
  }

  private static String word(Enum<?> value) {
    return value.name().toLowerCase(Locale.ROOT);
  }

  private void queue(String name, int calls, Duration wait) throws InterruptedException {
    String label = String.valueOf(wait.toMillis());
    client.flush();
    for (int made = 0; made < calls; made++) {
      client.service(name).withWait(wait).callAsync(() -> CompletableFuture.completedFuture(queued.add(label)))
          .exceptionally(error -> queued.add(((RejectedException) error).code()));
      Thread.sleep(20);
    }
  }

  private int burst(String name, int calls) throws InterruptedException {
    BlockingQueue<Integer> decisions = new LinkedBlockingQueue<>();
    for (int made = 0; made < calls; made++) {
      start(() -> stayInFlight(name, 0, decisions));
    }
    return countAllowed(decisions, calls);
  }

  private int requests(String[] words) throws InterruptedException {
    int requests = Integer.parseInt(words[2]);
    int calls = Integer.parseInt(words[3]);
    BlockingQueue<Integer> decisions = new LinkedBlockingQueue<>();
    Runnable call = () -> stayInFlight(words[1], Long.parseLong(words[4]), decisions);
    for (int request = 0; request < requests; request++) {
      Runnable task = words[5].equals("scoped") ? inNewScope(call) : call;
      for (int made = 0; made < calls; made++) {
        start(task);
      }
      Thread.sleep(20);
    }
    return countAllowed(decisions, requests * calls);
  }

  /** All runs of the result share the scope. */
  private static Runnable inNewScope(Runnable call) {
    RequestScope scope = RequestScope.detached();
    return () -> {
      RequestScope.Entry entry = scope.enter();
      try (entry) {
        call.run();
      }
    };
  }

  private void start(Runnable task) {
    held.add(new Thread(task));
    held.get(held.size() - 1).start();
  }

  /** Makes a call that takes this long, or lasts until its release if that is zero. */
  private void stayInFlight(String name, long millis, BlockingQueue<Integer> decisions) {
    client.service(name).execute(() -> {
      decisions.add(1);
      return (millis == 0 ? released : new CompletableFuture<>().completeOnTimeout("ok", millis, TimeUnit.MILLISECONDS)).join();
    }, rejected -> decisions.add(0));
  }

  private static int countAllowed(BlockingQueue<Integer> decisions, int calls) throws InterruptedException {
    int started = 0;
    for (int made = 0; made < calls; made++) {
      started += decisions.take();
    }
    return started;
  }

  /** Most cases need no HTTP client, which is slow to load. */
  private Shapes shapes() {
    if (shapes == null) {
      shapes = new Shapes(client);
    }
    return shapes;
  }

  private static Object describe(Callable<Object> call) {
    try {
      return call.call();
    } catch (Exception error) {
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        if (cause instanceof RejectedException rejected) {
          return "rejected " + rejected.retryAfter().orElse(Duration.ZERO).toMillis() + " " + rejected.getMessage();
        }
      }
      return "failed";
    }
  }
}
