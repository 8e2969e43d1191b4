package breakerd;

import breakerd.internal.base.Threads;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;

/** Serves one connection, and grants as many calls at once as it has slots. Its lines have spaces for tabs. */
final class ScriptedAgent {
  final Semaphore slots = new Semaphore(0);
  volatile String refusal = "rejected  pay open failure_rate own 30000000 down";
  volatile boolean mayRetry;

  /** Whether it refuses calls despite a free slot. */
  volatile boolean isOpen;

  /** The pattern of the lines that the test answers itself. */
  volatile String unanswered = "";

  /** The pattern of the names whose own breakers refuse calls. */
  volatile String openEndpoints = "";

  /** The reply to {@code choosing}. */
  volatile String weights = "";

  private final Queue<String> received = new ConcurrentLinkedQueue<>();
  private volatile SocketChannel channel;
  private int permits;

  ScriptedAgent(Path socket) throws IOException {
    ServerSocketChannel server = ServerSocketChannel.open(StandardProtocolFamily.UNIX).bind(UnixDomainSocketAddress.of(socket));
    Threads.daemon("agent", new FutureTask<Void>(() -> {
      try (server) {
        channel = server.accept();
      }
      send("BRKD\2\200\0\0heartbeat 8");
      Threads.daemon("answers", new FutureTask<>(this::answer)).start();
      while (true) {
        Thread.sleep(500);
        send("heartbeat 8");
      }
    })).start();
  }

  private Void answer() throws IOException {
    BufferedReader lines = new BufferedReader(Channels.newReader(channel, StandardCharsets.ISO_8859_1));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      received.add(line.replace('\t', ' '));
      if (line.replace('\t', ' ').matches(unanswered)) {
        continue;
      }
      switch (line.split("\t")[0]) {
        case "acquire" -> send(decide(line.split("\t")[1]));
        case "choosing" -> send(weights);
        case "report" -> slots.release();
        case "sync" -> send("synced");
        default -> {}
      }
    }
    return null;
  }

  private String decide(String service) {
    if (service.matches(openEndpoints)) {
      return refusal.replace("pay", service);
    }
    return !isOpen && slots.tryAcquire() ? nextPermit() : refusal;
  }

  private String nextPermit() {
    return "granted  p" + ++permits + " 1000000  " + (mayRetry ? 1 : 0);
  }

  void send(String line) throws IOException {
    channel.write(StandardCharsets.ISO_8859_1.encode(line.replace(' ', '\t') + "\n"));
  }

  List<String> lines(String pattern) {
    return received.stream().filter(line -> line.matches(pattern)).toList();
  }

  List<String> fields(String verb, int index) {
    return received.stream().filter(line -> line.startsWith(verb)).map(line -> line.split(" ")[index]).toList();
  }

  long sum(String verb, int index) {
    return fields(verb, index).stream().mapToLong(Long::parseLong).sum();
  }

  void stop() throws IOException {
    channel.close();
  }
}
