package breakerd.spring;

import static org.assertj.core.api.Assertions.assertThat;

import breakerd.EnclosingGuards;
import breakerd.FakeBreakerClient;
import breakerd.Scopes;
import breakerd.testing.Conditions;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.request.async.DeferredResult;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;

@Tag("system")
class RequestScopeFilterTest {
  private static final String FILTER = "breakerRequestScopeFilter";
  private static ConfigurableApplicationContext shop;

  @RestController
  @EnableAutoConfiguration(excludeName = {
    "org.springframework.boot.autoconfigure.security.servlet.SecurityAutoConfiguration",
    "org.springframework.boot.autoconfigure.security.servlet.SecurityFilterAutoConfiguration"})
  static class Pages {
    final List<Object> scopes = new CopyOnWriteArrayList<>();
    volatile EnclosingGuards carried;

    @GetMapping("/plain")
    String note() {
      scopes.add(Scopes.current());
      carried = EnclosingGuards.current();
      return "ok";
    }

    @GetMapping("/failed")
    String failed() {
      throw new IllegalStateException(note());
    }

    @GetMapping("/streamed")
    StreamingResponseBody streamed() {
      note();
      return body -> note();
    }

    @GetMapping("/twice")
    Callable<Callable<String>> twice() {
      note();
      return () -> {
        note();
        return this::note;
      };
    }

    @GetMapping("/ready")
    DeferredResult<Callable<String>> ready() {
      note();
      DeferredResult<Callable<String>> result = new DeferredResult<>();
      result.setResult(this::note);
      return result;
    }

    @GetMapping("/expired")
    DeferredResult<String> expired() {
      note();
      return new DeferredResult<>(1L);
    }
  }

  @BeforeAll
  static void start() {
    shop = new SpringApplicationBuilder(Pages.class)
        .initializers(context -> context.getBeanFactory().registerSingleton("client", new FakeBreakerClient()))
        .properties("server.address=127.0.0.1", "server.port=0", "server.tomcat.threads.max=1",
            "server.tomcat.threads.min-spare=1", "spring.main.banner-mode=off", "logging.level.org.apache.catalina=off")
        .run();
  }

  @AfterAll
  static void stop() {
    shop.close();
  }

  @ParameterizedTest
  @CsvSource({"plain, 200, 1", "failed, 500, 1", "streamed, 200, 2", "twice, 200, 3", "ready, 200, 2", "expired, 503, 1"})
  void requestHasOneScopeThatEndsWithItsResponse(String path, int status, int steps) throws Exception {
    Pages pages = shop.getBean(Pages.class);
    pages.scopes.clear();
    URI address = URI.create("http://127.0.0.1:" + shop.getEnvironment().getProperty("local.server.port") + "/" + path);
    HttpURLConnection connection = (HttpURLConnection) address.toURL().openConnection();
    assertThat(connection.getResponseCode()).isEqualTo(status);
    assertThat(pages.scopes).hasSize(steps).doesNotContainNull().containsOnly(pages.scopes.get(0));
    Conditions.await(() -> pages.carried.run(Scopes::current) == null);
    connection.disconnect();
  }

  @Test
  void filterNeedsServletsAndCanBeTurnedOff() {
    AutoConfigurations starter = AutoConfigurations.of(BreakerAutoConfiguration.class);
    WebApplicationContextRunner web =
        new WebApplicationContextRunner().withConfiguration(starter).withBean(FakeBreakerClient.class);
    web.run(context -> assertThat(context).hasBean(FILTER));
    web.withPropertyValues("breakerd.request-scope.enabled=false").run(context -> assertThat(context).doesNotHaveBean(FILTER));
    new ApplicationContextRunner().withConfiguration(starter).withBean(FakeBreakerClient.class)
        .withClassLoader(new FilteredClassLoader("jakarta.servlet")).run(context -> assertThat(context).doesNotHaveBean(FILTER));
  }
}
