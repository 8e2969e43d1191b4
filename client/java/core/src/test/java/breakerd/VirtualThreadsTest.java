package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import breakerd.Outcome.Result;
import breakerd.internal.pool.PoolSize;
import breakerd.internal.pool.Server;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("system")
class VirtualThreadsTest {
  private static <T> T onVirtualThread(Callable<T> call) throws Exception {
    FutureTask<T> task = new FutureTask<>(call);
    Thread.startVirtualThread(task);
    return task.get();
  }

  @Test
  void callsDoNotCountAsTheWorkersOfTheServer() throws Exception {
    Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
    tallies.useServer(new Server(PoolSize.ofOption(8), () -> 0));
    assertEquals(8, tallies.pool(false).size.workers());
    assertSame(tallies.pool(true), onVirtualThread(() -> tallies.pool(false)));
  }

  @Test
  void reportSaysThatRequestsHaveVirtualThreads() throws Exception {
    Tallies tallies = new Tallies(null, PoolSize.UNKNOWN);
    var options = new BreakerClient.Options(Path.of("/nonexistent/agent.sock"), null, "");
    try (BreakerClient client = new BreakerClient(Link.start(options, tallies))) {
      Service pay = client.service("pay");
      onVirtualThread(() -> pay.execute(() -> "paid"));
      assertTrue(tallies.of(pay).shareOf(tallies.pool(true)).takeReport().endsWith("\t1\t0\n"));
    }
  }

  @Test
  void interruptedReadsAreAbandoned() throws Exception {
    FakeBreakerClient fake = new FakeBreakerClient();
    try (ServerSocket server = new ServerSocket(0, 2, InetAddress.getByName("127.0.0.1"));
        HttpClient http = HttpClient.newHttpClient()) {
      HttpRequest request = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + server.getLocalPort())).build();
      interruptRead(fake.service("pay"), server, () -> {
        Socket socket = new Socket(server.getInetAddress(), server.getLocalPort());
        return () -> socket.getInputStream().readAllBytes();
      });
      interruptRead(fake.service("pay"), server, () -> http.send(request, BodyHandlers.ofInputStream()).body()::readAllBytes);
    }
    assertEquals(List.of(Result.ABANDONED, Result.ABANDONED), fake.outcomes("pay").stream().map(Outcome::result).toList());
  }

  /** The server sends only the start of a response. {@code open} connects, and returns the read. */
  private static void interruptRead(Service service, ServerSocket server, Callable<Callable<byte[]>> open) throws Exception {
    CountDownLatch opened = new CountDownLatch(1);
    FutureTask<Object> call = new FutureTask<>(() -> service.<Object>call(() -> {
      Callable<byte[]> read = open.call();
      opened.countDown();
      return read.call();
    }, error -> "fallback"));
    Thread caller = Thread.startVirtualThread(call);
    try (Socket connection = server.accept()) {
      connection.getOutputStream().write("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n".getBytes(StandardCharsets.US_ASCII));
      opened.await();
      caller.interrupt();
      assertInstanceOf(IOException.class, assertThrows(ExecutionException.class, call::get).getCause());
    }
  }
}
