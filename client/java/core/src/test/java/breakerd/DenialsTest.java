package breakerd;

import static breakerd.testing.Conditions.DEADLINE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.URLConnection;
import java.net.UnknownHostException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.AccessDeniedException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import javax.net.ssl.SSLHandshakeException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Which exceptions the cache answers, where that is specific to Java. The conformance suite has the common rules. */
@Tag("system")
class DenialsTest {
  private final FakeBreakerClient fake = new FakeBreakerClient();
  private final Service pay = fake.service("pay");

  @AfterEach
  void close() {
    fake.close();
  }

  @Test
  void cacheAnswersOnlyAttributedExceptions() {
    for (Exception error : List.of(new IllegalStateException(new ConnectException()), new UnknownHostException(),
        new SSLHandshakeException("expired"), new SQLException("too many clients", "53300"),
        suppressing(new ConnectException(), new SocketTimeoutException()))) {
      assertTrue(isAnswered(pay, () -> fail(error)), error.toString());
      assertTrue(isAnsweredLater(error), error.toString());
    }
    for (Exception error : List.of(new IllegalStateException(), new IOException("no access"), new FileNotFoundException(),
        new AccessDeniedException("file"), new SecurityException(new ConnectException()), new SQLException("denied", "42501"),
        new SQLException("denied"), suppressing(new IllegalStateException(), new ConnectException()),
        suppressing(new ConnectException(), new IllegalStateException()))) {
      assertFalse(isAnswered(pay, () -> fail(error)), error.toString());
      assertFalse(isAnsweredLater(error), error.toString());
    }
  }

  @Test
  void classifierMarksUnlessItRepeatsTheDefault() {
    Action<String, Exception> deny = () -> fail(new IllegalStateException());
    Service marking = pay.classify((result, error) -> error == null ? null : Outcome.of(Outcome.Result.FAILURE, "busy"));
    assertTrue(isAnswered(marking, deny));
    assertTrue(isAnswered(pay, () -> marking.execute(deny)));
    assertFalse(isAnswered(pay.classify((result, error) -> error == null ? null : Outcome.ofException(error)), deny));
  }

  @Test
  void resultDoesNotHideTheDenialOfAnInnerGuard() {
    assertTrue(isAnswered(pay, () -> pay.execute(() -> fail(new ConnectException()), error -> "nothing")));
    assertFalse(isAnswered(pay, () -> pay.execute(() -> fail(new IllegalStateException()), error -> "nothing")));
  }

  @Test
  void cacheAnswersTheFailuresOfTheJdksClients() throws IOException {
    for (String answer : List.of(reply(403), reply(404), reply(429), reply(503), "", "garbage\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\ncut")) {
      try (ServerSocket server = listen()) {
        Thread.startVirtualThread(() -> serve(server, answer));
        URI uri = uriOf(server.getLocalPort());
        boolean isDenial = answer.startsWith("HTTP/1.1 40");
        assertEquals(!isDenial, isAnswered(pay, () -> withConnection(uri, DEADLINE)), answer);
        // This client throws nothing for a status, so the function's own exception does not say what happened.
        assertEquals(!answer.contains("Length: 0"), isAnswered(pay, () -> withClient(uri, DEADLINE)), answer);
      }
    }
    try (ServerSocket silent = listen(); Socket refusing = new Socket()) {
      assertTrue(areBothAnswered(uriOf(silent.getLocalPort()), Duration.ofMillis(100)), "a timeout");
      refusing.bind(new InetSocketAddress("127.0.0.1", 0));
      assertTrue(areBothAnswered(uriOf(refusing.getLocalPort()), DEADLINE), "a refusal");
    }
  }

  private boolean areBothAnswered(URI uri, Duration timeout) {
    return isAnswered(pay, () -> withConnection(uri, timeout)) && isAnswered(pay, () -> withClient(uri, timeout));
  }

  private boolean isAnswered(Service service, Action<String, Exception> call) {
    return answers(() -> isCached(service, call));
  }

  private boolean isAnsweredLater(Exception error) {
    return answers(() -> policy(pay).callAsync("key", () -> CompletableFuture.failedFuture(error))
        .handle((answer, failure) -> answer != null).join());
  }

  /** Caches a result, and returns whether it answers the call. Otherwise the call must have evicted it. */
  private boolean answers(BooleanSupplier call) {
    fake.cacheResponses("pay", Duration.ofHours(1));
    isCached(pay, () -> "salaries");
    boolean isAnswered = call.getAsBoolean();
    assertEquals(isAnswered, isCached(pay, () -> fail(new ConnectException())));
    return isAnswered;
  }

  private static boolean isCached(Service service, Action<String, Exception> call) {
    try {
      return policy(service).execute("key", call).source() == Answer.Source.CACHED;
    } catch (Exception unanswered) {
      return false;
    }
  }

  private static PolicyFallback<String> policy(Service service) {
    return service.policyFallback(String.class, json -> json);
  }

  private static String fail(Exception error) throws Exception {
    throw error;
  }

  private static Exception suppressing(Exception error, Exception other) {
    error.addSuppressed(other);
    return error;
  }

  private static String withConnection(URI uri, Duration timeout) throws IOException {
    URLConnection connection = uri.toURL().openConnection();
    connection.setReadTimeout((int) timeout.toMillis());
    try (InputStream body = connection.getInputStream()) {
      return new String(body.readAllBytes(), UTF_8);
    }
  }

  private static String withClient(URI uri, Duration timeout) throws IOException, InterruptedException {
    try (HttpClient client = HttpClient.newHttpClient()) {
      HttpRequest request = HttpRequest.newBuilder(uri).timeout(timeout).build();
      throw new IOException("status " + client.send(request, BodyHandlers.ofString()).statusCode());
    }
  }

  private static String reply(int status) {
    return "HTTP/1.1 " + status + " X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
  }

  private static ServerSocket listen() throws IOException {
    return new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
  }

  private static URI uriOf(int port) {
    return URI.create("http://127.0.0.1:" + port + "/");
  }

  private static void serve(ServerSocket server, String answer) {
    while (!server.isClosed()) {
      try (Socket socket = server.accept()) {
        if (socket.getInputStream().read(new byte[65_536]) > 0) {
          socket.getOutputStream().write(answer.getBytes(UTF_8));
        }
      } catch (IOException closed) {
        return;
      }
    }
  }
}
