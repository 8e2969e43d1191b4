package breakerd.bench;

import breakerd.BreakerClient;
import breakerd.httpclient5.HttpClientBreaker;
import breakerd.okhttp.OkHttpBreaker;
import java.io.IOException;
import java.util.Scanner;
import java.util.concurrent.Callable;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.Response;
import org.apache.hc.client5.http.SystemDefaultDnsResolver;
import org.apache.hc.client5.http.classic.methods.HttpGet;
import org.apache.hc.client5.http.impl.classic.BasicHttpClientResponseHandler;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClientBuilder;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.client5.http.impl.io.PoolingHttpClientConnectionManagerBuilder;

/** The caller for Java's clients. agent/benches/adapters/clients.py describes its arguments and its input. */
public final class Loop {
  private Loop() {}

  /** Sends requests until the end of the input. */
  public static void main(String[] arguments) throws Exception {
    String mode = arguments[1];
    String url = arguments[2];
    Callable<String> get = arguments[0].equals("okhttp") ? withOkHttp(mode, url) : withApache(mode, url);
    for (Scanner input = new Scanner(System.in); input.hasNextInt(); System.out.println()) {
      send(get, input.nextInt(), input.nextInt());
    }
  }

  private static void send(Callable<String> get, int count, int pauseMs) throws Exception {
    for (int sent = 0; sent < count; sent++) {
      get.call();
      if (pauseMs > 0) {
        Thread.sleep(pauseMs);
      }
    }
  }

  private static Callable<String> withOkHttp(String mode, String url) {
    OkHttpClient http = switch (mode) {
      case "plain" -> new OkHttpClient();
      case "guarded" -> new OkHttpBreaker(BreakerClient.create()).guard(new OkHttpClient());
      default -> new OkHttpBreaker(BreakerClient.create()).balance().guard(new OkHttpClient());
    };
    return () -> {
      try (Response response = http.newCall(new Request.Builder().url(url).build()).execute()) {
        if (!response.isSuccessful()) {
          throw new IOException("status " + response.code());
        }
        return response.body().string();
      }
    };
  }

  private static Callable<String> withApache(String mode, String url) {
    HttpClientBuilder builder = switch (mode) {
      case "plain" -> HttpClients.custom();
      case "guarded" -> new HttpClientBreaker(BreakerClient.create()).guard(HttpClients.custom());
      default -> balanced(new HttpClientBreaker(BreakerClient.create()).balance());
    };
    CloseableHttpClient http = builder.build();
    return () -> http.execute(new HttpGet(url), new BasicHttpClientResponseHandler());
  }

  private static HttpClientBuilder balanced(HttpClientBreaker breaker) {
    var pool = PoolingHttpClientConnectionManagerBuilder.create()
        .setDnsResolver(breaker.resolver(new SystemDefaultDnsResolver()));
    return breaker.guard(HttpClients.custom().setConnectionManager(pool.build()));
  }
}
