package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.Service;
import breakerd.testing.StoppedClock;
import breakerd.testing.VirtualClock;
import java.io.EOFException;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.StandardProtocolFamily;
import java.net.URI;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.context.ConfigurationPropertiesAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClientsProperties;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.JdkClientHttpRequestFactory;

@Tag("system")
class PropertiesTest {
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withConfiguration(AutoConfigurations.of(BreakerAutoConfiguration.class))
      .withPropertyValues("breakerd.socket=/nonexistent/agent.sock");

  @Test
  void namespaceIsSentToTheAgent(@TempDir Path directory) throws IOException {
    Path socket = directory.resolve("agent.sock");
    try (ServerSocketChannel agent = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
      agent.bind(UnixDomainSocketAddress.of(socket));
      runner.withPropertyValues("breakerd.socket=" + socket, "breakerd.namespace=shop").run(context -> {
        try (SocketChannel client = agent.accept()) {
          byte[] preface = "BRKD\3\200\3\200\4shop".getBytes(StandardCharsets.ISO_8859_1);
          assertThat(Channels.newInputStream(client).readNBytes(preface.length)).isEqualTo(preface);
        }
      });
    }
  }

  @Test
  void loadBalancerRetriesRejectionsBesideItsOwnExceptions() {
    runner.withConfiguration(AutoConfigurations.of(ConfigurationPropertiesAutoConfiguration.class))
        .withBean(LoadBalancerClientsProperties.class)
        .withPropertyValues("spring.cloud.loadbalancer.clients.pay.retry.retryable-exceptions=java.io.EOFException")
        .run(context -> {
          LoadBalancerClientsProperties properties = context.getBean(LoadBalancerClientsProperties.class);
          assertThat(properties.getRetry().getRetryableExceptions()).contains(IOException.class, RejectedException.class);
          assertThat(properties.getClients().get("pay").getRetry().getRetryableExceptions())
              .contains(EOFException.class, RejectedException.class).doesNotContain(IOException.class);
        });
  }

  @Test
  void interceptorWaitsByThePropertyUnlessItHasItsOwnWait() {
    String prefix = "breakerd.local-breaker.";
    runner.withPropertyValues("breakerd.wait=1h", prefix + "enabled=true", prefix + "failures=1", prefix + "wait=1h")
        .run(context -> {
          BreakerInterceptor breaker = context.getBean(BreakerInterceptor.class);
          HttpRequest unsent = new JdkClientHttpRequestFactory().createRequest(URI.create("http://pay.invalid"), HttpMethod.GET);
          breaker.acquire(unsent).report(Outcome.TIMEOUT);
          assertThatThrownBy(() -> breaker.withWait(Duration.ZERO).acquire(unsent)).isInstanceOf(RejectedException.class);
          Thread.currentThread().interrupt();
          assertThatThrownBy(() -> breaker.acquire(unsent)).isInstanceOf(InterruptedIOException.class);
          assertThat(Thread.interrupted()).isTrue();
        });
  }

  /** It has the getter of HikariCP. */
  public record Connections(int getMaximumPoolSize) {}

  /** It has the getter of Spring's DelegatingDataSource. */
  public record Wrapper(Object getTargetDataSource) {}

  @Test
  @StoppedClock
  void poolHasTheSizeOfItsDataSourceOrItsNumber() {
    for (String pool : new String[] {"dataSource", "4"}) {
      runner.withBean("dataSource", Wrapper.class, () -> new Wrapper(new Connections(4)))
          .withPropertyValues("breakerd.pools.db=" + pool).run(context -> {
            BreakerClient client = context.getBean(BreakerClient.class);
            client.service("db/products").execute(() -> 1);
            Service orders = client.service("db/orders").withWait(Duration.ofMillis(1));
            Permit[] held = {orders.acquire(), orders.acquire(), orders.acquire()};
            CompletableFuture<Permit> fourth = orders.acquireForBlockedThread();
            VirtualClock.advance(Duration.ofMillis(1));
            assertThatThrownBy(fourth::join).hasMessageContaining("3 of 4 connections");
            for (Permit permit : held) {
              permit.report(Outcome.CANCELLED);
            }
          });
    }
  }

  @Test
  void poolWithoutSizeStopsTheStart() {
    Map.of("missing", "No bean named 'missing'", "environment", "cannot read the size", "0", "must be 1 to").forEach(
        (pool, message) -> runner.withPropertyValues("breakerd.pools.db=" + pool)
            .run(context -> assertThat(context).getFailure().hasMessageContaining(message)));
  }

  @Test
  void localBreakerIsOffByDefault() {
    runner.run(context -> {
      BreakerClient client = context.getBean(BreakerClient.class);
      IntStream.range(0, 20).forEach(call -> client.service("pay").acquire().report(Outcome.TIMEOUT));
      assertThat(client.counters().unguarded()).isEqualTo(20);
    });
  }

  @Test
  void localBreakerFollowsItsProperties() {
    String prefix = "breakerd.local-breaker.";
    runner.withPropertyValues(prefix + "enabled=true", prefix + "failures=2", prefix + "wait=1h").run(context -> {
      Service service = context.getBean(BreakerClient.class).service("pay");
      service.acquire().report(Outcome.TIMEOUT);
      service.acquire().report(Outcome.TIMEOUT);
      assertThatThrownBy(service::acquire).isInstanceOfSatisfying(RejectedException.class,
          rejected -> assertThat(rejected.retryAfter().orElseThrow()).isGreaterThan(Duration.ofMinutes(50)));
    });
  }
}
