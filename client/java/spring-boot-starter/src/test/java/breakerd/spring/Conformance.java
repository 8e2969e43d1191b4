package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.RejectedException;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.ConnectException;
import java.net.SocketTimeoutException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;

/** The Java client in the conformance suite. tests/tests/external/conformance/application.rs describes the commands. */
public final class Conformance {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final List<Thread> held = new ArrayList<>();
  private BreakerClient client = BreakerClient.create();
  private CompletableFuture<Object> released = new CompletableFuture<>();
  private Shapes shapes;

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
      case "burst" -> answer = burst(words[1], Integer.parseInt(words[2]));
      case "release" -> {
        released.complete("ok");
        for (Thread thread : held) {
          thread.join();
        }
        released = new CompletableFuture<>();
      }
      case "get" -> answer = describe(() -> shapes().get(words[1]));
      case "fan-out" -> answer = describe(() -> shapes().fanOut(words[1], words[2].equals("guarded")));
      case "detached" -> answer = describe(() -> shapes().detached(words[1]));
      case "hold" -> shapes().hold(words[1], words[2]);
      case "impatient" -> shapes().impatient(words[1], Integer.parseInt(words[2]));
      case "flush" -> answer = client.flush();
      case "fake" -> client = fake;
      case "open" -> fake.openBreaker(words[1]);
      case "close" -> fake.closeBreaker(words[1]);
      case "open-after" -> fake.openAfter(words[1], Integer.parseInt(words[2]));
      case "inspect" -> answer = fake.outcomes(words[1]).stream()
          .map(outcome -> outcome.result().name().toLowerCase(Locale.ROOT))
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
        } else if (action.equals("fail") || action.equals("timeout")) {
          throw action.equals("fail") ? new ConnectException() : new SocketTimeoutException();
        } else if (action.equals("slow")) {
          Thread.sleep(200);
        }
        return "ok";
      } catch (Exception error) {
        throw new RuntimeException("the lookup failed", error);
      }
    });
  }

  private int burst(String name, int calls) throws InterruptedException {
    BlockingQueue<Integer> decisions = new LinkedBlockingQueue<>();
    for (int made = 0; made < calls; made++) {
      held.add(new Thread(() -> client.service(name).execute(() -> {
        decisions.add(1);
        return released.join();
      }, rejected -> decisions.add(0))));
      held.get(held.size() - 1).start();
    }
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
