package breakerd.spring;

import static breakerd.testing.Conditions.DEADLINE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import breakerd.FakeBreakerClient;
import breakerd.Outcome;
import com.sun.net.httpserver.HttpServer;
import io.netty.resolver.dns.DnsAddressResolverGroup;
import io.netty.resolver.dns.SingletonDnsServerAddressStreamProvider;
import java.io.IOException;
import java.net.DatagramSocket;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.http.HttpClient;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.http.client.BufferingClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.HttpComponentsClientHttpRequestFactory;
import org.springframework.http.client.InterceptingClientHttpRequestFactory;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.JettyClientHttpRequestFactory;
import org.springframework.http.client.ReactorClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.ResourceAccessException;
import org.springframework.web.client.RestTemplate;

/** Redirects, name lookups and the kinds of request factory. */
@Tag("system")
class HttpContractsTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final BreakerInterceptor breaker = new BreakerInterceptor(fake);
  private final HttpServer first = start();
  private final HttpServer second = start();

  HttpContractsTest() throws IOException {}

  private static HttpServer start() throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", exchange -> {
      byte[] body = exchange.getRequestBody().readAllBytes();
      String target = exchange.getRequestURI().getQuery();
      if (target != null) {
        exchange.getResponseHeaders().add("Location", target);
      }
      int status = target != null ? 302 : Integer.parseInt(exchange.getRequestURI().getPath().substring(1));
      exchange.sendResponseHeaders(status, body.length == 0 ? -1 : body.length);
      exchange.getResponseBody().write(body);
      exchange.close();
    });
    server.start();
    return server;
  }

  private static String host(HttpServer server) {
    return "127.0.0.1:" + server.getAddress().getPort();
  }

  @AfterEach
  void stop() {
    first.stop(0);
    second.stop(0);
  }

  static Stream<ClientHttpRequestFactory> following() {
    return Stream.of(new SimpleClientHttpRequestFactory(), new HttpComponentsClientHttpRequestFactory(),
        new JdkClientHttpRequestFactory(HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build()),
        jetty(), new ReactorClientHttpRequestFactory(reactor.netty.http.client.HttpClient.create().followRedirect(true)));
  }

  private static JettyClientHttpRequestFactory jetty() {
    JettyClientHttpRequestFactory jetty = new JettyClientHttpRequestFactory();
    jetty.setConnectTimeout(DEADLINE);
    jetty.setReadTimeout(DEADLINE);
    return jetty;
  }

  private String redirect(BreakerInterceptor guard, ClientHttpRequestFactory factory, String target) {
    return new RestTemplate(guard.around(factory)).getForObject("http://" + host(first) + "/?http://" + target, String.class);
  }

  @ParameterizedTest
  @MethodSource("following")
  void failureAfterARedirectCountsOnlyForTheSameService(ClientHttpRequestFactory factory) throws Exception {
    assertThatThrownBy(() -> redirect(breaker, factory, host(second) + "/500")).isInstanceOf(HttpServerErrorException.class);
    redirect(breaker, factory, host(second) + "/200");
    assertThatThrownBy(() -> redirect(breaker, factory, host(first) + "/502")).isInstanceOf(HttpServerErrorException.class);
    assertThat(fake.outcomes(host(first))).extracting(Outcome::kind).containsExactly("", "http_502");

    BreakerInterceptor named = new BreakerInterceptor(fake, request -> "pay");
    assertThatThrownBy(() -> redirect(named, factory, host(second) + "/500")).isInstanceOf(HttpServerErrorException.class);
    assertThat(fake.outcomes("pay")).extracting(Outcome::kind).containsExactly("http_500");
    if (factory instanceof DisposableBean started) {
      started.destroy();
    }
  }

  @Test
  void refusalAfterARedirectDoesNotCount() throws IOException {
    try (Socket refusing = new Socket()) {
      refusing.bind(new InetSocketAddress("127.0.0.1", 0));
      for (var factory : List.of(new SimpleClientHttpRequestFactory(), new HttpComponentsClientHttpRequestFactory())) {
        assertThatThrownBy(() -> redirect(breaker, factory, "127.0.0.1:" + refusing.getLocalPort()))
            .isInstanceOf(ResourceAccessException.class);
      }
    }
    assertThat(fake.outcomes(host(first))).isEmpty();
  }

  @Test
  void silentNameServerIsTheHostsOwnFault() throws IOException {
    try (DatagramSocket silent = new DatagramSocket(new InetSocketAddress("127.0.0.1", 0))) {
      InetSocketAddress address = (InetSocketAddress) silent.getLocalSocketAddress();
      var client = reactor.netty.http.client.HttpClient.create().resolver(resolver -> resolver.queryTimeout(Duration.ofMillis(50))
          .dnsAddressResolverGroupProvider(builder -> new DnsAddressResolverGroup(
              builder.nameServerProvider(new SingletonDnsServerAddressStreamProvider(address)))));
      RestTemplate template = new RestTemplate(breaker.around(new ReactorClientHttpRequestFactory(client)));
      assertThatThrownBy(() -> template.getForObject("http://pay.test", String.class)).isInstanceOf(RuntimeException.class);
    }
    assertThat(fake.outcomes("pay.test")).singleElement().matches(Outcome::ownFault)
        .matches(outcome -> outcome.classes().contains("DnsNameResolverTimeoutException"));
  }

  @Test
  void wrappedFactoriesAndJettyUploadAndCountOnce() throws Exception {
    ClientHttpRequestFactory simple = new SimpleClientHttpRequestFactory();
    JettyClientHttpRequestFactory jetty = jetty();
    List<ClientHttpRequestFactory> factories = List.of(jetty, new BufferingClientHttpRequestFactory(simple),
        new InterceptingClientHttpRequestFactory(simple, List.of(breaker)), breaker.around(simple));
    for (ClientHttpRequestFactory factory : factories) {
      fake.reset();
      RestTemplate template = new RestTemplate(breaker.around(factory));
      assertThat(template.postForObject("http://" + host(first) + "/200", "text", String.class)).isEqualTo("text");
      assertThat(fake.outcomes(host(first))).as(factory.toString()).containsExactly(Outcome.SUCCESS);
    }
    jetty.destroy();
    assertThatThrownBy(() -> breaker.around(null)).isInstanceOf(IllegalArgumentException.class);
  }
}
