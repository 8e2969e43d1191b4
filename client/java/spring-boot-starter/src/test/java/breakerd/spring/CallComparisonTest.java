package breakerd.spring;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;

import breakerd.Action;
import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.RejectedException;
import breakerd.Service;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** Each way in which a method or a future ends looks the same without a guard, with a service's, and with the annotation. */
@ExtendWith(NoThreadIsLeft.class)
@Tag("system")
class CallComparisonTest {
  private static final SQLException DUPLICATE = new SQLException("duplicate", "23505");

  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service pay = fake.service("pay");
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class))
      .withBean(BreakerClient.class, () -> fake).withBean(Calls.class);

  private record Ending(String name, Result result, BiConsumer<CompletableFuture<Object>, CompletableFuture<Object>> end) {}

  static class Calls {
    @Guarded(service = "pay", fallback = "unused")
    public Object now(Action<Object, Throwable> code) throws Throwable {
      return code.run();
    }

    @Guarded(service = "pay", fallback = "unused")
    @SuppressWarnings("unchecked")
    public CompletableFuture<Object> later(Action<Object, Throwable> code) throws Throwable {
      return (CompletableFuture<Object>) code.run();
    }

    private CompletableFuture<Object> unused(Action<Object, Throwable> code, RejectedException cause) {
      throw new AssertionError();
    }
  }

  @Test
  void methodsEndAlike() {
    runner.run(context -> {
      Calls bean = context.getBean(Calls.class);
      for (Object value : List.of("text", Stream.of(1), Map.of("status", 503), InputStream.nullInputStream())) {
        compare(value, Result.SUCCESS, () -> pay.execute(() -> value));
        compare(value, Result.SUCCESS, () -> bean.now(() -> value));
      }
      compare(Thread.currentThread(), Result.SUCCESS, () -> bean.now(Thread::currentThread));
      compare(null, Result.SUCCESS, () -> bean.now(() -> null));
      compare(null, Result.SUCCESS, () -> bean.later(() -> null));
      Map.of(new IOException(), Result.FAILURE, new IllegalStateException(), Result.FAILURE, new LinkageError(), Result.FAILURE,
          DUPLICATE, Result.IGNORED, new InterruptedException(), Result.ABANDONED).forEach((error, result) -> {
            Action<Object, Throwable> code = () -> {
              throw error;
            };
            compare(seen(code), result, () -> pay.execute(code));
            compare(seen(code), result, () -> bean.now(code));
            compare(seen(code), result, () -> bean.later(code));
          });
    });
  }

  @Test
  void futuresEndAlike() {
    List<Ending> endings = List.of(
        new Ending("value", Result.SUCCESS, (source, held) -> source.complete("text")),
        new Ending("null", Result.SUCCESS, (source, held) -> source.complete(null)),
        new Ending("failure", Result.FAILURE, (source, held) -> source.completeExceptionally(new IOException())),
        new Ending("answer", Result.IGNORED, (source, held) -> source.completeExceptionally(DUPLICATE)),
        new Ending("wrapped", Result.IGNORED, (source, held) -> source.completeExceptionally(new CompletionException(DUPLICATE))),
        new Ending("source cancelled", Result.ABANDONED, (source, held) -> source.cancel(true)),
        new Ending("source times out", Result.TIMEOUT, (source, held) -> source.orTimeout(1, TimeUnit.MILLISECONDS)),
        new Ending("cancel", Result.ABANDONED, (source, held) -> held.cancel(true)),
        new Ending("orTimeout", Result.TIMEOUT, (source, held) -> held.orTimeout(1, TimeUnit.MILLISECONDS)),
        new Ending("completeOnTimeout", Result.ABANDONED, (source, held) -> held.completeOnTimeout(0, 1, TimeUnit.MILLISECONDS)));
    runner.run(context -> {
      for (Ending ending : endings) {
        CompletableFuture<Object> plain = new CompletableFuture<>();
        Object expected = end(ending, plain, plain);
        CompletableFuture<Object> first = new CompletableFuture<>();
        compare(expected, ending.result(), () -> end(ending, first, pay.callAsync(() -> first)));
        CompletableFuture<Object> second = new CompletableFuture<>();
        compare(expected, ending.result(), () -> end(ending, second, context.getBean(Calls.class).later(() -> second)));
      }
    });
    compare("text", Result.SUCCESS, () -> pay.callAsync(() -> CompletableFuture.completedStage("text")).join());
  }

  @Test
  void realClientEndsWithItsApplication(@TempDir Path directory) {
    new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class))
        .withPropertyValues("breakerd.socket=" + directory.resolve("absent")).withBean(Calls.class)
        .run(context -> assertThat(context.getBean(Calls.class).now(() -> "text")).isEqualTo("text"));
  }

  private static List<String> end(Ending ending, CompletableFuture<Object> source, CompletableFuture<Object> held) {
    ending.end().accept(source, held);
    return Stream.of(source, held).map(future -> future.handle((value, error) -> ending.name() + ": " + value + " " + error)
        .orTimeout(DEADLINE.toSeconds(), TimeUnit.SECONDS).join()).toList();
  }

  private void compare(Object expected, Result result, Action<Object, Throwable> guarded) {
    fake.reset();
    assertThat(seen(guarded)).isEqualTo(expected);
    assertThat(fake.outcomes("pay")).as("%s", expected).extracting(Outcome::result).containsExactly(result);
  }

  private static Object seen(Action<Object, Throwable> code) {
    try {
      return code.run();
    } catch (Throwable error) {
      return List.of("thrown", error);
    }
  }
}
