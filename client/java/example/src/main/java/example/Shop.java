package example;

import breakerd.BreakerClient;
import breakerd.spring.BreakerInterceptor;
import breakerd.spring.Guarded;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/**
 * Serves {@code /price} with the answer of {@code $PAYMENTS_URL}, or with a fallback. Start {@code breakerd}, run
 * {@code PAYMENTS_URL=http://localhost:9000 mvn spring-boot:run} in client/java/example, and request
 * {@code http://localhost:8080/price}.
 */
@SpringBootApplication
@RestController
public class Shop {
  private final RestClient payments;

  Shop(BreakerClient client, @Value("${PAYMENTS_URL}") String url) {
    // The request shares the permit of the annotated method, so each call counts once.
    BreakerInterceptor breaker = new BreakerInterceptor(client, request -> "payments").rejectAsConnectException();
    payments = RestClient.builder().baseUrl(url).requestFactory(breaker.around(new JdkClientHttpRequestFactory())).build();
  }

  public static void main(String[] arguments) {
    SpringApplication.run(Shop.class, arguments);
  }

  @GetMapping("/price")
  @Guarded(service = "payments", fallback = "priceLater")
  public String price() {
    return "price: " + payments.get().retrieve().body(String.class);
  }

  String priceLater(Exception cause) {
    return "fallback: " + cause.getMessage() + "\n";
  }
}
