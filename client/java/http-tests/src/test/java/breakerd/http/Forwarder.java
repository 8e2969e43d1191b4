package breakerd.http;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** A proxy that passes each connection to its pod after {@code CONNECT}. */
final class Forwarder implements AutoCloseable {
  final List<String> tunnels = new CopyOnWriteArrayList<>();

  private final ServerSocket listener = new ServerSocket(0, 100, InetAddress.getLoopbackAddress());
  private final ExecutorService threads = Executors.newCachedThreadPool();

  Forwarder(Pod pod) throws IOException {
    threads.submit(() -> {
      while (true) {
        Socket caller = listener.accept();
        threads.submit(() -> forward(caller, pod.address()));
      }
    });
  }

  int port() {
    return listener.getLocalPort();
  }

  @Override
  public void close() throws IOException {
    listener.close();
    threads.shutdownNow();
  }

  private long forward(Socket caller, InetSocketAddress target) throws IOException {
    try (caller; Socket pod = new Socket(target.getAddress(), target.getPort())) {
      caller.setTcpNoDelay(true);
      pod.setTcpNoDelay(true);
      BufferedReader head = new BufferedReader(new InputStreamReader(caller.getInputStream(), StandardCharsets.UTF_8));
      tunnels.add(head.lines().takeWhile(line -> !line.isEmpty()).toList().toString());
      caller.getOutputStream().write("HTTP/1.1 200 OK\r\n\r\n".getBytes(StandardCharsets.UTF_8));
      threads.submit(() -> {
        try (pod) {
          return caller.getInputStream().transferTo(pod.getOutputStream());
        }
      });
      return pod.getInputStream().transferTo(caller.getOutputStream());
    }
  }
}
