package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.BreakerClient;
import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import breakerd.Outcome.Result;
import breakerd.OutcomeClassifier;
import breakerd.RejectedException;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import org.junit.jupiter.api.Test;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.ImmediateRequeueAmqpException;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpStatus;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.HttpServerErrorException;

class GuardedTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final ApplicationContextRunner plain =
      new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class));
  private final ApplicationContextRunner runner =
      plain.withBean(BreakerClient.class, () -> fake).withBean(Payments.class).withPropertyValues("name=pay");

  static class Payments {
    @Guarded(service = "${name}", fallback = "later")
    public String charge(int cents, Exception error) throws Exception {
      if (error != null) {
        throw error;
      }
      return "charged " + cents;
    }

    @Guarded(service = "pay", fallback = "refundLater")
    public CompletableFuture<String> refund(CompletableFuture<String> result) {
      return result;
    }

    @Guarded(service = "pay", fallback = "later", classify = Declines.class)
    public String reserve(int cents, Exception error) throws Exception {
      return charge(cents, error);
    }

    @Guarded(service = "pay")
    public ResponseEntity<String> status(int status) {
      return ResponseEntity.status(status).header("Retry-After", "7").build();
    }

    private String later(int cents, Exception error, RuntimeException cause) {
      return "failed " + cents;
    }

    private String later(int cents, Exception error, RejectedException cause) {
      return "rejected " + cents;
    }

    private CompletableFuture<String> refundLater(CompletionStage<String> unrelated, int overload) {
      throw new AssertionError();
    }

    private CompletableFuture<String> refundLater(CompletableFuture<String> result) {
      return CompletableFuture.completedFuture("later");
    }
  }

  private static final class Declines implements OutcomeClassifier {
    @Override
    public Outcome classify(Object result, Throwable error) {
      return error instanceof IllegalStateException ? Outcome.IGNORED : "charged 0".equals(result) ? Outcome.TIMEOUT : null;
    }
  }

  @SuppressWarnings("serial")
  @ResponseStatus(HttpStatus.NOT_FOUND)
  static class Missing extends RuntimeException {}

  @SuppressWarnings("serial")
  @ResponseStatus(code = HttpStatus.BAD_GATEWAY)
  static class Unavailable extends RuntimeException {}

  static class Misspelt {
    @Guarded(service = "pay", fallback = "latter")
    public void charge() {}
  }

  @Test
  void closestFallbackAnswers() {
    runner.run(context -> {
      Payments payments = context.getBean(Payments.class);
      assertThat(payments.charge(5, null)).isEqualTo("charged 5");
      assertThat(payments.charge(5, new IllegalStateException())).isEqualTo("failed 5");
      assertThatThrownBy(() -> payments.charge(5, new IOException())).isInstanceOf(IOException.class);
      fake.openBreaker("pay");
      assertThat(payments.charge(5, null)).isEqualTo("rejected 5");
      assertThat(fake.outcomes("pay")).extracting(Outcome::result)
          .containsExactly(Result.SUCCESS, Result.FAILURE, Result.FAILURE);
    });
  }

  @Test
  void futureCountsWhenItCompletes() {
    runner.run(context -> {
      CompletableFuture<String> call = new CompletableFuture<>();
      CompletableFuture<String> result = context.getBean(Payments.class).refund(call);
      assertThat(fake.outcomes("pay")).isEmpty();
      call.completeExceptionally(new IOException());
      assertThat(result).isCompletedWithValue("later");
    });
  }

  @Test
  void statusesOfResultsAndExceptionsCount() {
    runner.run(context -> {
      Payments payments = context.getBean(Payments.class);
      HttpHeaders headers = new HttpHeaders();
      headers.add("retry-after", "7");
      Exception missing = HttpClientErrorException.create(HttpStatusCode.valueOf(404), "", headers, null, null);
      assertThatThrownBy(() -> payments.charge(5, missing)).isSameAs(missing);
      payments.charge(5, HttpClientErrorException.create(HttpStatusCode.valueOf(429), "", headers, null, null));
      payments.status(503);
      payments.status(599);
      assertThat(fake.outcomes("pay")).extracting(Outcome::kind).containsExactly("", "http_429", "http_503", "http_599");
      assertThat(fake.outcomes("pay").subList(1, 3)).extracting(Outcome::retryAfter).containsOnly(Duration.ofSeconds(7));
    });
  }

  @Test
  void classifyDecidesResultsAndExceptions() {
    runner.run(context -> {
      Payments payments = context.getBean(Payments.class);
      assertThatThrownBy(() -> payments.reserve(5, new IllegalStateException())).isInstanceOf(IllegalStateException.class);
      assertThat(payments.reserve(0, null)).isEqualTo("charged 0");
      assertThat(payments.reserve(5, new RuntimeException())).isEqualTo("failed 5");
      assertThat(fake.outcomes("pay")).extracting(Outcome::result)
          .containsExactly(Result.IGNORED, Result.TIMEOUT, Result.FAILURE);
    });
  }

  @Test
  @SuppressWarnings("serial")
  void controlFlowReachesTheFrameworkAndOnlyItsCauseCounts() {
    runner.run(context -> {
      Payments payments = context.getBean(Payments.class);
      for (Exception signal : new Exception[] {new AmqpRejectAndDontRequeueException("invalid"), new Missing() {},
          new ImmediateRequeueAmqpException(new ConnectException())}) {
        assertThatThrownBy(() -> payments.charge(5, signal)).isSameAs(signal);
      }
      assertThat(payments.charge(5, new Unavailable())).isEqualTo("failed 5");
      assertThat(fake.outcomes("pay")).extracting(Outcome::kind).containsExactly("", "connect", "Unavailable");
    });
  }

  @Test
  void statusDecidesBeforeTheNameOfTheClass() {
    Outcome outcome = Outcome.ofException(HttpServerErrorException.create(HttpStatus.GATEWAY_TIMEOUT, "", null, null, null));
    assertThat(outcome.kind()).isEqualTo("http_504");
    assertThat(outcome.classes()).contains("GatewayTimeout", "timeout");
  }

  @Test
  void missingFallbackStopsTheStart() {
    runner.withBean(Misspelt.class).run(context -> assertThat(context).getFailure().hasMessageContaining("no method latter"));
  }

  @Test
  void clientNeedsNeitherAgentNorSpringWeb() {
    plain.withClassLoader(new FilteredClassLoader("org.springframework.http"))
        .withPropertyValues("breakerd.socket=/nonexistent/agent.sock", "breakerd.deadline=1s")
        .run(context -> assertThat(context).hasSingleBean(BreakerClient.class).doesNotHaveBean("breakerInterceptor"));
  }

  @Test
  void hostsAreNamedAsInOtherClients() {
    assertThat(BreakerInterceptor.hostName(URI.create("https://me:secret@Pay_1:443/a"))).isEqualTo("pay_1");
    assertThat(BreakerInterceptor.hostName(URI.create("http://[::1]:443"))).isEqualTo("[::1]:443");
  }
}
