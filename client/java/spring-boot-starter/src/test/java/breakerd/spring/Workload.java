package breakerd.spring;

import breakerd.BreakerClient;
import breakerd.EnclosingGuards;
import breakerd.RejectedException;
import breakerd.Retries;
import breakerd.Service;
import java.net.ConnectException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/** The workload of the conformance suite. tests/system/conformance/workload.rs describes its steps. */
final class Workload {
  private static final Duration PAUSE = Duration.ofMillis(5);

  private final BreakerClient client;
  private final CountDownLatch gate = new CountDownLatch(1);
  private final List<String> results = new ArrayList<>();
  private final ExecutorService threads = Executors.newCachedThreadPool(task -> {
    Thread thread = new Thread(task);
    thread.setDaemon(true);
    return thread;
  });
  private int sent;
  private int running;
  private int held;
  private int peak;

  Workload(BreakerClient client, int callers, List<String> steps) {
    this.client = client;
    for (int started = 0; started < callers; started++) {
      threads.execute(() -> record(call(steps)));
    }
  }

  synchronized String progress() {
    return sent + " " + held + " " + peak + " " + String.join(" ", results);
  }

  void proceed() {
    gate.countDown();
  }

  void cancel() {
    threads.shutdownNow();
  }

  private String call(List<String> steps) {
    try {
      return run(steps, "hold");
    } catch (RejectedException rejected) {
      return rejected.code();
    } catch (InterruptedException interrupted) {
      return "cancelled";
    } catch (ConnectException failure) {
      return "failed";
    } catch (Exception error) {
      return error.getClass().getName();
    }
  }

  private String run(List<String> steps, String action) throws Exception {
    if (steps.isEmpty()) {
      return query(action);
    }
    String[] step = steps.get(0).split(":");
    List<String> rest = steps.subList(1, steps.size());
    return switch (step[0]) {
      case "guard" -> service(step).call(() -> run(rest, action));
      case "retry" -> retry(service(step).retries(PAUSE, PAUSE), rest, action);
      case "repeat", "linger" -> {
        try {
          run(rest, step[1]);
        } catch (ConnectException failure) {
          // The caller continues, as for a rollback.
        }
        Thread.sleep(PAUSE.toMillis());
        yield step[0].equals("repeat") ? run(rest, action) : query(action);
      }
      case "parallel" -> parallel(Integer.parseInt(step[1]), rest, action);
      default -> throw new IllegalArgumentException(step[0]);
    };
  }

  private Service service(String[] step) {
    return client.service(step[1]).withWait(Duration.ofMillis(Long.parseLong(step[2])));
  }

  private String retry(Retries retries, List<String> steps, String action) throws Exception {
    try {
      return run(steps, "fail");
    } catch (Exception error) {
      if (!retries.allows(error)) {
        throw error;
      }
      Thread.sleep(retries.waitBefore(1, error).toMillis());
      return run(steps, action);
    }
  }

  private String parallel(int count, List<String> steps, String action) throws Exception {
    EnclosingGuards guards = EnclosingGuards.current();
    Callable<String> branch = () -> guards.run(() -> run(steps, action));
    try {
      for (Future<String> call : threads.invokeAll(Collections.nCopies(count, branch))) {
        call.get();
      }
      return "ok";
    } catch (ExecutionException error) {
      throw error.getCause() instanceof Exception cause ? cause : error;
    }
  }

  private String query(String action) throws InterruptedException, ConnectException {
    count(action, 1);
    try {
      if (action.equals("hold")) {
        gate.await();
      }
      Thread.sleep(PAUSE.toMillis());
    } finally {
      count(action, -1);
    }
    if (action.equals("fail")) {
      throw new ConnectException();
    }
    return "ok";
  }

  private synchronized void count(String action, int change) {
    sent += Math.max(change, 0);
    running += change;
    held += action.equals("hold") ? change : 0;
    peak = Math.max(peak, running);
  }

  private synchronized void record(String result) {
    results.add(result);
  }
}
